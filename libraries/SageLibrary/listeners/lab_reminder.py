"""Reminds the user of a lab that is still up because no suite called `Leave The Lab`."""

from __future__ import annotations

from robot.api import logger

from SageLibrary.context import Context
from SageLibrary.keep_lab import down_command


class LabReminder:
    """Prints the command that takes the lab down, when the run ends."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context

    def close(self) -> None:
        """Print the reminder if this run's lab is still up."""
        if self._context.has_lab and self._context.owns_lab:
            down = down_command(self._context.lab.name)
            logger.console(f"The lab stays up: no suite's teardown ran 'Leave The Lab'. Take it down with: {down}")
