"""Judges a tier by its steps' results, and writes its summary."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from scripts.tiers.steps import Status, Step, TestStep


@dataclass
class StepResult:
    """The result of a step.

    ``first`` has each test's status at its first attempt, and ``second`` at the rerun. ``problem`` is a failure that
    belongs to no single test, and that no rerun can excuse. ``finding`` is the outcome of an experiment.
    """

    step: Step
    seconds: float
    problem: str = ""
    finding: str = ""
    first: dict[str, Status] = field(default_factory=dict)
    second: dict[str, Status] = field(default_factory=dict)

    @property
    def failed_at_first(self) -> list[str]:
        return [name for name, status in self.first.items() if status is Status.FAILED]

    @property
    def flaky(self) -> list[str]:
        return [name for name in self.failed_at_first if self.second.get(name) is Status.PASSED]

    @property
    def failed(self) -> list[str]:
        """The tests that failed, and did not pass on a rerun. A skipped or missing rerun proves nothing."""
        return [name for name in self.failed_at_first if name not in self.flaky]

    @property
    def passed_count(self) -> int:
        return list(self.first.values()).count(Status.PASSED) + len(self.flaky)

    @property
    def label(self) -> str:
        if self.finding:
            return "noted"
        return "FAILED" if self.problem or self.failed else "flaky" if self.flaky else "passed"

    @property
    def counts(self) -> str:
        by_status = Counter(self.first.values())
        counts = {
            "passed": by_status[Status.PASSED],
            "flaky": len(self.flaky),
            "failed": len(self.failed),
            "skipped": by_status[Status.SKIPPED],
        }
        return ", ".join(f"{count} {word}" for word, count in counts.items() if count)


def find_objections(results: Sequence[StepResult], min_first_pass_percent: int) -> Iterator[str]:
    """Yield each reason why the tier is not green.

    Tests on nodes have a pass rate of their own, because thousands of unit tests would hide any number of them.
    """
    for result in results:
        if result.problem:
            yield f"{result.step.name}: {result.problem}"
        yield from (f"{result.step.name}: {name}" for name in result.failed)
    for kind, (passed, ran) in count_first_attempts(results).items():
        if passed * 100 < ran * min_first_pass_percent:
            yield f"fewer than {min_first_pass_percent} % of the {kind} passed at the first attempt"


def count_first_attempts(results: Sequence[StepResult]) -> dict[str, tuple[int, int]]:
    """Return how many tests passed at the first attempt and how many ran, for unit tests and for tests on nodes."""
    counts: dict[str, Counter[Status]] = {}
    for result in results:
        if isinstance(result.step, TestStep):
            kind = "tests on nodes" if result.step.on_nodes else "unit tests"
            counts.setdefault(kind, Counter()).update(result.first.values())
    return {kind: (count[Status.PASSED], count[Status.PASSED] + count[Status.FAILED]) for kind, count in counts.items()}


def describe_results(results: Sequence[StepResult]) -> Iterator[str]:
    """Yield a table of the steps, the first-attempt counts, and the name of each flaky test."""
    row = "{:15} {:8}{:>8}  {}".format
    yield row("step", "result", "seconds", "tests")
    for result in results:
        yield row(result.step.name, result.label, round(result.seconds), result.counts).rstrip()
    yield ""
    for kind, (passed, ran) in count_first_attempts(results).items():
        yield f"{kind}: {passed} of {ran} passed at the first attempt"
    for result in results:
        yield from (f"flaky, and so a bug: {result.step.name}: {name}" for name in result.flaky)
        if result.finding:
            yield f"{result.step.name}, which fails nothing: {result.finding}"
