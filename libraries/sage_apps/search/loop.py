"""Search for a failing scenario, and reduce it to the simplest one that still fails.

A scenario is a table row for an application, or a fault schedule for the standard workloads.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from sage_cli.waiting import Deadline
from sage_results.recording.verdict import InconclusiveError, InfraError, Outcome

RERUNS_TO_CONFIRM_FAILURE = 2
MAX_ATTEMPTS_WITHOUT_VERDICT = 8
"""The number of consecutive runs without a verdict that indicates a broken setup and stops the search."""
ScenarioT = TypeVar("ScenarioT")
Simplifier = Callable[[ScenarioT], Iterable[ScenarioT]]
"""A function that returns simpler versions of a scenario."""


@dataclass(frozen=True)
class ScenarioAttempt(Generic[ScenarioT]):
    """The result of running one fault scenario. ``error`` is None if the application passed."""

    row: ScenarioT
    error: Exception | None

    @property
    def outcome(self) -> Outcome:
        if isinstance(self.error, InconclusiveError):
            return Outcome.INCONCLUSIVE
        if isinstance(self.error, InfraError):
            return Outcome.INFRA
        return Outcome.FAILED if self.error else Outcome.PASSED

    @property
    def has_verdict(self) -> bool:
        return self.outcome in {Outcome.PASSED, Outcome.FAILED}


class ScenarioSearch(Generic[ScenarioT]):
    """Runs fault scenarios until a deadline, and records the result of each attempt."""

    def __init__(self, run_scenario: Callable[[ScenarioT], ScenarioAttempt[ScenarioT]], deadline: Deadline) -> None:
        self._run_scenario, self._deadline = run_scenario, deadline
        self.attempts: list[ScenarioAttempt[ScenarioT]] = []

    @property
    def has_no_recent_verdict(self) -> bool:
        return not any(attempt.has_verdict for attempt in self.attempts[-MAX_ATTEMPTS_WITHOUT_VERDICT:])

    def find_failure(self, scenarios: Iterable[ScenarioT]) -> ScenarioAttempt[ScenarioT] | None:
        """Run fault scenarios until one fails, and return the failed attempt, or None if none failed.

        At least one scenario is run, even if the deadline has passed.
        """
        for row in scenarios:
            if (attempt := self._run_attempt(row)).outcome is Outcome.FAILED:
                return attempt
            if self._deadline.has_expired() or (
                len(self.attempts) >= MAX_ATTEMPTS_WITHOUT_VERDICT and self.has_no_recent_verdict
            ):
                break
        return None

    def minimize_failure(
        self, failure: ScenarioAttempt[ScenarioT], simplifiers: Sequence[Simplifier[ScenarioT]], tries: int = 1
    ) -> ScenarioAttempt[ScenarioT]:
        """Simplify a failing fault scenario, and return the simplest version that fails reproducibly.

        Each of ``simplifiers`` is applied in turn, for as long as one of its versions fails within ``tries`` runs.
        After the search's deadline, no further simplification is tried, but the versions that have already failed are
        still rerun to confirm the failure. If no version fails reproducibly, the original failure is returned.
        """

        def fails_alike(attempt: ScenarioAttempt[ScenarioT]) -> bool:
            return type(attempt.error) is type(failure.error)

        failed_attempts = [failure]
        for simplify in simplifiers:
            while not self._deadline.has_expired():
                current = failed_attempts[-1].row
                attempts = (self._run_attempt(row) for row in simplify(current) if row != current for _ in range(tries))
                if not (simpler_failure := next(filter(fails_alike, attempts), None)):
                    break
                failed_attempts.append(simpler_failure)
        # The simplest scenario barely triggers the bug, so its failure may not be reproducible.
        for candidate in reversed(failed_attempts):
            if all(fails_alike(self._run_attempt(candidate.row)) for _ in range(RERUNS_TO_CONFIRM_FAILURE)):
                return candidate
        return failure

    def describe_failure_rate(self, row: ScenarioT) -> str:
        """Return how often a scenario has failed, as in "failed in 2 of 3 runs"."""
        outcomes = [attempt.outcome for attempt in self.attempts if attempt.row == row]
        return f"failed in {outcomes.count(Outcome.FAILED)} of {len(outcomes)} runs"

    def _run_attempt(self, row: ScenarioT) -> ScenarioAttempt[ScenarioT]:
        self.attempts.append(self._run_scenario(row))
        return self.attempts[-1]
