"""Search for a fault scenario that breaks an application, and reduce it to the simplest one that still fails."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta

from sage_cli.waiting import Deadline
from sage_results.recording.verdict import InconclusiveError, InfraError, Outcome
from SageLibrary.arguments.moment import NO_DELAY
from SageLibrary.arguments.row import ScenarioRow
from SageLibrary.stress.search_space import FaultTargetPair

RERUNS_TO_CONFIRM_FAILURE = 2
MAX_ATTEMPTS_WITHOUT_VERDICT = 8
"""The number of consecutive runs without a verdict that indicates a broken setup and stops the search."""
SCENARIO_SIMPLIFIERS: tuple[Callable[[ScenarioRow], ScenarioRow], ...] = (
    lambda row: replace(row, upgrade_version=""),
    lambda row: replace(row, trigger=NO_DELAY),
    lambda row: replace(row, fault_duration=timedelta(seconds=row.fault_duration.total_seconds() // 2)),
)


@dataclass(frozen=True)
class ScenarioAttempt:
    """The result of running one fault scenario. ``error`` is None if the application passed."""

    row: ScenarioRow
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

    def __str__(self) -> str:
        row = self.row
        upgrade_suffix = ", during the upgrade" if row.upgrade_version else ""
        no_verdict_reason = "" if self.has_verdict else f" ({next(iter(str(self.error).splitlines()), '')})"
        timing = f"at {row.trigger} for {row.fault_duration.total_seconds():g} s{upgrade_suffix}"
        return f"{row.faults} on {row.target} {timing}: {self.outcome}{no_verdict_reason}"


class ScenarioSearch:
    """Runs fault scenarios until a deadline, and records the result of each attempt."""

    def __init__(self, run_scenario: Callable[[ScenarioRow], ScenarioAttempt], deadline: Deadline) -> None:
        self._run_scenario, self._deadline = run_scenario, deadline
        self.attempts: list[ScenarioAttempt] = []

    @property
    def has_no_recent_verdict(self) -> bool:
        return not any(attempt.has_verdict for attempt in self.attempts[-MAX_ATTEMPTS_WITHOUT_VERDICT:])

    def find_failure(self, scenarios: Iterable[ScenarioRow]) -> ScenarioAttempt | None:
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

    def minimize_failure(self, failure: ScenarioAttempt) -> ScenarioAttempt:
        """Simplify a failing fault scenario, and return the simplest version that fails reproducibly.

        After the search's deadline, no further simplification is tried, but the versions that have already failed are
        still rerun to confirm the failure. If no version fails reproducibly, the original failure is returned.
        """
        failed_attempts = [failure]
        for simplify in SCENARIO_SIMPLIFIERS:
            while (
                not self._deadline.has_expired()
                and (row := simplify(failed_attempts[-1].row)) != failed_attempts[-1].row
            ):
                if type((attempt := self._run_attempt(row)).error) is not type(failure.error):
                    break
                failed_attempts.append(attempt)
        # The simplest scenario barely triggers the bug, so its failure may not be reproducible.
        for candidate in reversed(failed_attempts):
            if all(
                type(self._run_attempt(candidate.row).error) is type(failure.error)
                for _ in range(RERUNS_TO_CONFIRM_FAILURE)
            ):
                return candidate
        return failure

    def describe_failure_rate(self, row: ScenarioRow) -> str:
        outcomes = [attempt.outcome for attempt in self.attempts if attempt.row == row]
        return f"this row failed in {outcomes.count(Outcome.FAILED)} of {len(outcomes)} runs"

    def list_untested_pairs(self, fault_target_pairs: Sequence[FaultTargetPair]) -> list[FaultTargetPair]:
        tested_pairs = {(attempt.row.faults, attempt.row.target) for attempt in self.attempts if attempt.has_verdict}
        return [pair for pair in fault_target_pairs if pair not in tested_pairs]

    def _run_attempt(self, row: ScenarioRow) -> ScenarioAttempt:
        self.attempts.append(self._run_scenario(row))
        return self.attempts[-1]
