"""Inconclusive entries that stand for what a run has not tested, so that no reader of its results sees a pass."""

from __future__ import annotations

from collections.abc import Iterable

from robot import result

from sage_results.recording.verdict import InconclusiveError

REST_OF_RUN_NAME = "Rest Of The Run"
"""The entry for the tests and teardowns that a broken or unfinished run lacks."""
ROBOT_ERRORS_NAME = "Errors Outside Tests"
"""The entry for errors after which Robot goes on without a file, a row, a setting or a listener."""
REQUIREMENTS_NAME = "Requirements Not Run"
"""The entry for listed requirements that a run without any failure has not shown."""
STALE_LINES_NAME = "Known Failures That Are Gone"
"""The entry for listed failures whose tests have passed."""
ENTRY_NAMES = frozenset({REST_OF_RUN_NAME, ROBOT_ERRORS_NAME, REQUIREMENTS_NAME, STALE_LINES_NAME})
"""The names of the results that stand for no test of a suite."""


def describe_missing_rest(reason: str) -> str:
    """Return the message of the entry for the rest of a run."""
    return f"{InconclusiveError.__name__}: {reason}"


def describe_robot_errors(errors: Iterable[str]) -> str:
    """Return the message of the entry for Robot's errors. Each is indented, so that none reads as another failure."""
    lines = [f"  {line}" for error in dict.fromkeys(errors) for line in error.splitlines() if line.strip()]
    summary = "Robot left out tests, rows, settings or checks. Correct these errors, and run again:"
    return "\n".join([f"{InconclusiveError.__name__}: {summary}", *lines])


def add_entry(root: result.TestSuite, name: str, message: str) -> None:
    """Add an inconclusive entry to the top-level suite, unless it has one of this name."""
    if not any(test.name == name for test in root.tests):
        root.tests.create(name, status="FAIL", message=message)


def list_robot_errors(results: result.Result) -> list[str]:
    return [message.message for message in results.errors if message.level == "ERROR"]


def demote_logged_errors(results: result.Result) -> None:
    """Turn the errors that a step merely logged into warnings. After a merge, that step may be gone."""
    errors, logged = [message for message in results.errors if message.level == "ERROR"], _LoggedErrors()
    if errors:
        results.suite.visit(logged)
    for error in errors:
        if (error.timestamp, error.message) in logged.keys:
            error.level = "WARN"


class _LoggedErrors(result.ResultVisitor):  # type: ignore[misc]  # it has no type hints
    def __init__(self) -> None:
        self.keys: set[tuple[object, str]] = set()

    def visit_message(self, message: result.Message) -> None:
        if message.level == "ERROR":
            self.keys.add((message.timestamp, message.message))
