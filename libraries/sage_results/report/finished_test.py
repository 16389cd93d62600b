"""A test's result as Robot's output has it."""

from __future__ import annotations

import os
from dataclasses import dataclass

from robot.result import TestCase  # type: ignore[import-untyped]  # it has no type hints

from sage_results.recording import metadata
from sage_results.recording.identity import Identity
from sage_results.recording.row_result import RowResult, read_rows
from sage_results.recording.rows import split_failures
from sage_results.recording.text import to_plain_text_lines
from sage_results.recording.verdict import (
    AttemptResult,
    Outcome,
    combine_attempts,
    determine_test_outcome,
    read_attempts,
)
from sage_results.report.tracebacks import TRACEBACK_HEADER, find_last_exception_line

MAX_REASON_LENGTH = 300


@dataclass(frozen=True)
class FinishedTest:
    """The result of a finished test. ``name`` is the full name, and ``place`` is the file and line."""

    name: str
    outcome: Outcome
    seconds: float
    message: str
    place: str = ""
    suite: str = ""
    """The full name of the test's suite."""
    lab: str = ""
    """The description of the lab, or an empty string if none was recorded."""
    not_checked: tuple[str, ...] = ()
    """The reasons why steps of the test could not make their checks."""
    rows: tuple[RowResult, ...] = ()
    rows_not_run: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()
    identity: Identity = Identity("", "")  # noqa: RUF009 - it is frozen
    attempts: tuple[AttemptResult, ...] = ()
    run: str = ""
    """The name of the test's run, among several that are judged together."""
    tickets: tuple[str, ...] = ()
    documentation: str = ""

    @classmethod
    def from_robot_test(cls, test: TestCase) -> FinishedTest:
        attempts = metadata.read_stored_attempts(test) or read_attempts(test.status, test.message, test.tags)
        outcome = combine_attempts(attempts)
        newest_first = read_attempts(test.status, test.message)[::-1]
        failures = (one for one in newest_first if one.outcome not in {Outcome.PASSED, Outcome.SKIPPED})
        shown = next((one for one in failures if outcome in {Outcome.FLAKY, one.outcome}), newest_first[0])
        return cls(
            test.full_name,
            outcome,
            test.elapsed_time.total_seconds(),
            shown.message,
            f"{os.path.relpath(test.source)}:{test.lineno}" if test.source and test.lineno else "",
            test.parent.full_name if test.parent else "",
            test.metadata.get(metadata.LAB_METADATA_KEY, ""),
            metadata.read_not_checked(test),
            read_rows(test),
            metadata.read_rows_not_run(test),
            tuple(test.tags),
            metadata.read_identity(test),
            attempts,
            test.metadata.get(metadata.RUN_METADATA_KEY, ""),
            documentation=test.doc,
        )

    @classmethod
    def make_entry(cls, suite: str, name: str, message: str) -> FinishedTest:
        """Return a failure that stands for no test of a suite."""
        outcome = determine_test_outcome("FAIL", message)
        return cls(f"{suite}.{name}", outcome, 0.0, message, suite=suite, identity=Identity("", name))

    @property
    def flaky(self) -> bool:
        return self.outcome is Outcome.FLAKY

    @property
    def label(self) -> str:
        """The full name, with the run if there are several."""
        return f"{self.name} ({self.run})" if self.run else self.name

    @property
    def short_name(self) -> str:
        """Return the test's full name without the suite prefix. Dots in the test's own name are kept."""
        return self.name.removeprefix(f"{self.suite}.")

    @property
    def failure_summary(self) -> str:
        """Return a one-line summary of the test's first failure, followed by the number of further failures.

        The summary is the first line of the failure message, plus the exception of any traceback. If there is no
        traceback and the first line ends with a colon, the second line is added.
        """
        first_failure, *other_failures = split_failures(self.message)
        summary, *remaining_lines = to_plain_text_lines(first_failure) if first_failure else ["no message"]
        if exception_line := find_last_exception_line([summary, *remaining_lines]):
            summary = (
                f"{summary.replace(TRACEBACK_HEADER, '')[: MAX_REASON_LENGTH // 2].strip()} {exception_line}".strip()
            )
        elif summary.endswith(":") and remaining_lines:
            summary += f" {remaining_lines[0].strip()}"
        return f"{summary} (and {len(other_failures)} more)" if other_failures else summary
