"""Awaits a worker's recovery, and checks that it had something to recover from."""

from __future__ import annotations

from collections.abc import Collection
from datetime import timedelta

from sage_harness.context import Context
from sage_harness.observers.evidence import EventLogPaths
from sage_harness.steps.health import confirm_with_own_status
from sage_harness.steps.journal_events import list_events
from sage_harness.waiting import wait_until
from sage_results.recording.verdict import InconclusiveError

_SIGNS_OF_TROUBLE = ("simulated failure", "observed", "decided", "drained")


def await_worker_recovery(context: Context, worker: str, within: timedelta) -> None:
    """Wait until a worker is active. Raises InconclusiveError if it was so all through the test."""
    was_absent = False

    def is_back(active_workers: Collection[str]) -> bool:
        nonlocal was_absent
        was_absent |= worker not in active_workers
        return worker in active_workers

    wait_until(
        f"the active workers (waiting for {worker})",
        lambda: context.cluster.status_cluster().active_workers,
        is_back,
        within,
        worker,
    )
    confirm_with_own_status(context)
    if was_absent:
        return
    start_time, lab = context.timeline.test_start_time, context.lab
    faults = context.timeline.get_recording(
        start_time, None, EventLogPaths.for_lab(lab.config_path, lab.directory).faults
    ).faults
    hit = {node for fault in faults for node in fault.targets}
    hit |= {event["node"] for event in list_events(context, *_SIGNS_OF_TROUBLE, since=start_time) if "node" in event}
    # Without a supervisor's journal, a step such as a shell command may have hit the worker unseen.
    if (hit or context.is_supervised) and not hit & {worker, *(node.name for node in lab.nodes if node.role == "head")}:
        others = f"; the faults hit {', '.join(sorted(hit))}" if hit else ""
        raise InconclusiveError(
            f"{worker} had nothing to recover from{others}. Name the worker that was hit, or use 'Node Should Be'"
        )
