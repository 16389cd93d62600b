"""Reminds the user that the lab is still up if no suite called `Tear Down The Lab`."""

from __future__ import annotations

from robot.api import logger

from sage_harness.context import Context
from sage_harness.labs.keep_lab import format_lab_removal_command


class LabRemovalReminder:
    """Tells the user how to remove the lab if it is still up at the end of the test run."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context

    def close(self) -> None:
        """Print the command that removes the lab, if this test run built the lab and left it up."""
        if self._context.has_lab and self._context.owns_lab:
            removal_command = format_lab_removal_command(self._context.lab.name)
            logger.console(
                f"The lab stays up: no suite's teardown ran 'Tear Down The Lab'. Take it down with: {removal_command}"
            )
