"""Records steps that pass without checking anything, so that the summary and the report can list them."""

from __future__ import annotations

from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn

from sage_results.recording.metadata import NOT_CHECKED_METADATA_KEY
from sage_results.recording.text import to_single_line


def record_not_checked(reason: str) -> None:
    """Mark the current test, or else the current suite, as having a step that could not make its check.

    ``reason`` names the check and the obstacle. It is shown after "not checked: ". The test's outcome does not change.
    """
    logger.info(f"not checked: {reason}")
    robot = BuiltIn()
    if robot.robot_running:
        is_in_test = "${TEST NAME}" in robot.get_variables()
        set_metadata = robot.set_test_metadata if is_in_test else robot.set_suite_metadata
        set_metadata(NOT_CHECKED_METADATA_KEY, to_single_line(reason), append=True, separator="\n")
