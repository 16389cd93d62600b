"""Says what became of the tests that failed in the last run of the same suites."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from pydantic import BaseModel, ValidationError

from sage_results.recording.run import RecordedTest, Run
from sage_results.recording.verdict import Outcome

NOT_RUN_PREFIX = "not in this run: "


class _Failure(BaseModel, defer_build=True):
    seeds: list[str]
    steps: str


class _Summary(BaseModel, defer_build=True):
    managers: str | None
    failures: dict[str, _Failure]


@dataclass(frozen=True)
class LastFailures:
    """A line for each failure of the last run, and the managers of that run."""

    managers: str = ""
    lines: list[str] = field(default_factory=list)


def describe_last_failures(run: Run, past_runs: Sequence[dict[str, Any]]) -> LastFailures:
    """Compare a run with the one before it. ``past_runs`` has the history's summaries, oldest first."""
    earlier = past_runs[:-1] if past_runs and past_runs[-1]["time"] == run.time else past_runs
    try:
        last = _Summary.model_validate(earlier[-1])
    except (IndexError, ValidationError):  # a line of the history need not have these keys
        return LastFailures()
    tests = {test.full_name: test for test in run.tests}
    lines = [_describe(name, failure, tests.get(name)) for name, failure in last.failures.items()]
    return LastFailures(last.managers or "", lines)


def _describe(name: str, failure: _Failure, test: RecordedTest | None) -> str:
    if test is None:
        return f"{NOT_RUN_PREFIX}{name}"
    if test.outcome is not Outcome.PASSED:
        return f"{'still failed' if test.outcome is Outcome.FAILED else test.outcome.value}: {name}"
    if test.steps_digest != failure.steps:
        return f"passed with other steps or values: {name}"
    used = {value for _, value in (*test.invocation.seeds, *test.invocation.options)}
    others = " ".join(f"--variable {seed}" for seed in failure.seeds if seed not in used)
    return f"gone: {name}" + (f" (with another seed; {others} repeats the one that failed)" if others else "")
