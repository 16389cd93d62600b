"""Reads the recent events of the cluster's journal."""

from __future__ import annotations

from sage_cluster.operations.journal import JournalEvent
from sage_harness.context import Context

MAX_EVENTS_TO_SEARCH = 2000


def list_events(context: Context, *kinds: str, since: float = 0.0) -> list[JournalEvent]:
    """Return the events of these kinds from the monotonic time ``since`` on, oldest first."""
    recent_events = context.operations.journal.last(MAX_EVENTS_TO_SEARCH)
    return [event for event in recent_events if event["event"] in kinds and event["monotonic"] >= since]
