"""Records checks that could not be made: as a note, or as the reason why a test is inconclusive."""

from __future__ import annotations

from robot import running
from robot.api import SkipExecution, logger
from robot.libraries.BuiltIn import BuiltIn

from sage_harness.gaps import GapError, is_declared, make_undeclared_error
from sage_results.recording.metadata import NOT_CHECKED_METADATA_KEY
from sage_results.recording.text import to_single_line
from sage_results.recording.verdict import InconclusiveError


def record_not_checked(reason: str) -> None:
    """Mark the current test, or else the current suite, as having a step that could not make its check.

    ``reason`` names the check and the obstacle. It is shown after "not checked: ". The test's outcome does not change,
    so use `Omissions.record_missed_check` for a check that the test's author asked for.
    """
    logger.info(f"not checked: {reason}")
    robot = BuiltIn()
    if robot.robot_running:
        is_in_test = "${TEST NAME}" in robot.get_variables()
        set_metadata = robot.set_test_metadata if is_in_test else robot.set_suite_metadata
        set_metadata(NOT_CHECKED_METADATA_KEY, to_single_line(reason), append=True, separator="\n")


class Omissions:
    """Collects what the running test asked for and did not get. `AccountListener` then makes it inconclusive."""

    def __init__(self) -> None:
        self._errors: dict[str, InconclusiveError] = {}

    def add(self, error: InconclusiveError) -> None:
        self._errors.setdefault(str(error), error)

    def record_missed_check(self, gap: GapError) -> None:
        """Record a check that the author asked for. The test goes on, because its other steps may find a failure."""
        if is_declared(gap):
            record_not_checked(str(gap))
        else:
            self.add(InconclusiveError(f"not checked: {make_undeclared_error(gap)}"))

    def classify_skip(self, skip: SkipExecution) -> Exception:
        """Return ``skip`` if the suite has declared it, or else an InconclusiveError."""
        if not is_declared(skip):
            self.add(error := make_undeclared_error(skip))  # a step may catch the error, as it could not a skip
            return error
        robot = running.EXECUTION_CONTEXTS.current
        if robot and robot.in_test_teardown and robot.test.failed:  # Robot would replace the failure with the skip
            return InconclusiveError(str(skip))
        return skip

    def pop(self) -> list[InconclusiveError]:
        """Return the omissions since the last call."""
        errors, self._errors = self._errors, {}
        return list(errors.values())
