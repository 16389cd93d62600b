"""The names of the journal's events, and the argument type for their node."""

from __future__ import annotations

from typing import Self

from sage_harness.vocabulary.choices import format_suggestion
from sage_harness.vocabulary.node_name import NodeName

WORK_NODE = "work"
JOB_EVENTS = ("job failed", "job given up")
JOURNAL_EVENTS = (
    "application recovered",
    "application unhealthy",
    "away",
    "back",
    "begin",
    "configuration refused",
    "damaged",
    "decided",
    "diagnosed",
    "disk filling",
    "disk relieved",
    "drain failed",
    "drained",
    "end",
    "environment rolled back",
    "event command failed",
    "former head stopped",
    "given up",
    "interrupted",
    "job failed",
    "job given up",
    "kept",
    "let go",
    "observed",
    "package",
    "paused",
    "prepared",
    "quarantined",
    "remote command",
    "repair failed",
    "repair interrupted",
    "repaired",
    "repairing",
    "restarting",
    "restored",
    "result",
    "retry",
    "simulated failure",
    "stable",
    "standing by",
    "stop completed",
    "storage given up",
    "supervisor error",
    "supervisor started",
    "supervisor stopped",
    "taking over",
    "unhealthy",
    "warning",
    "watched anew",
    "work restored",
)


class EventNode(str):
    """A node's name, or ``work`` for the events of declared work."""

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a node name or ``work``. Raises ValueError for anything else."""
        return cls(WORK_NODE if text.strip().lower() == WORK_NODE else NodeName.parse(text))


def check_event(node: str, event: str) -> None:
    """Raise ValueError for an unknown event, or for a job's event on a machine."""
    if event not in JOURNAL_EVENTS:
        raise ValueError(f"unknown event '{event}'{format_suggestion(event, JOURNAL_EVENTS)} docs/state.md lists all")
    if event in JOB_EVENTS and node != WORK_NODE:
        raise ValueError(f"the event '{event}' belongs to no machine; write '{WORK_NODE}' instead of '{node}'")
