"""The base class and helpers for faults that run on a node."""

from __future__ import annotations

import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

DEFAULT_WAIT_TIMEOUT_SECONDS = 5.0
POLL_INTERVAL_SECONDS = 0.02


class CannotApplyFaultError(Exception):
    """A fault cannot be injected or healed on this node. The message says why."""


def wait_until(
    condition: Callable[[], Any], timeout_message: str, timeout_seconds: float = DEFAULT_WAIT_TIMEOUT_SECONDS
) -> None:
    """Wait until the condition is true.

    Raises CannotApplyFaultError with ``timeout_message`` after ``timeout_seconds``.
    """
    deadline = time.monotonic() + timeout_seconds
    while not condition():
        if time.monotonic() >= deadline:
            raise CannotApplyFaultError(f"{timeout_message} after {timeout_seconds:g} s")
        time.sleep(POLL_INTERVAL_SECONDS)


def require_no_backup(path: Path) -> None:
    """Raise CannotApplyFaultError if another fault has already made a backup of ``path``.

    If this fault made a second backup, healing could restore the wrong one.
    """
    if backups := list(path.parent.glob(f"{path.name}.sage-fault-*")):
        raise CannotApplyFaultError(f"{backups[0]} is there already")


class Effect:
    """The base class for the part of a fault that runs on the target node.

    The dictionary ``plan`` holds the fault's options and the data that ``prepare`` returned.
    """

    needs_background_process = False
    """Whether a background process must run ``keep_active`` for as long as the fault is active."""

    def __init__(self, fault: str, plan: dict[str, Any]) -> None:
        self.fault_id = fault
        self.plan = plan

    def prepare(self) -> dict[str, Any]:
        """Return the data that ``apply`` and ``heal`` need, without changing the node.

        Raises CannotApplyFaultError if the fault cannot be injected.
        """
        return {}

    def apply(self) -> None:
        """Apply the fault."""

    def keep_active(self) -> None:
        """Keep the fault active. This method runs in a background process until that process is killed."""

    def heal(self) -> None:
        """Undo the fault. It is safe to call this more than once."""

    def why_not_effective(self) -> str:
        """Return why the fault is not in effect, or an empty string if it is."""
        return ""

    def why_not_recovered(self) -> str:
        """Return why the node has not recovered, or an empty string if it has."""
        return ""
