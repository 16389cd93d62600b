"""Collect the data for the live status page: a lab's nodes, active faults, current test run and recent events."""

from __future__ import annotations

import json
import threading
import time
from dataclasses import asdict
from pathlib import Path
from typing import Any

import psutil

from sage_cluster.operations.journal import Journal, JournalEvent
from sage_cluster.supervisor_process import SupervisorProcess
from sage_lab.errors import LabError
from sage_lab.faults import Family, active, kind_of
from sage_lab.faults import events as fault_events
from sage_lab.lab import Lab
from sage_results.recording.events import PROGRESS_FILE_NAME, read_events
from sage_results.recording.figures import measure_fault_timings
from sage_results.recording.recording import build_recording

TEMPLATE_BY_JOURNAL_EVENT = {
    "observed": "is {state}",
    "decided": "to be repaired by {action}",
    "repairing": "repair begins: {action}",
    "diagnosed": "has the cause: {cause}",
    "begin": "{operation} begins",
    "end": "{operation} has ended",
    "interrupted": "{operation} was interrupted",
}
"""Message templates for the events in the cluster's journal. An event without a template is shown by its name."""
PHRASE_BY_FAULT_EVENT = {
    "inject": "is injected",
    "effective": "is in effect",
    "heal": "is being healed",
    "ineffective": "has no effect",
}
LAB_GONE_MESSAGE = "The lab was taken down. Its last known state is shown below."
NODE_POLL_INTERVAL_SECONDS = 2.0
MAX_DISPLAYED_EVENTS = 40


class LabStatusCollector:
    """Collects the data for a lab's live status page.

    A background thread polls the nodes every two seconds, so `take_snapshot` never has to wait for a node.
    """

    def __init__(self, lab: Lab) -> None:
        self._lab = lab
        self._journal = Journal(lab.config_path)
        self._supervisor = SupervisorProcess(lab.config_path)
        self._node_statuses: list[dict[str, object]] = []
        self._poll_error_message = "the nodes have not been polled yet"
        self._last_snapshot: dict[str, Any] = {}
        self._stop_requested = threading.Event()
        self._poll_thread = threading.Thread(target=self._poll_nodes_until_stopped, name="watch", daemon=True)

    def start(self) -> None:
        self._poll_thread.start()

    def stop(self) -> None:
        self._stop_requested.set()
        self._poll_thread.join()

    def take_snapshot(self) -> dict[str, Any]:
        """Return the data for the live status page. After the lab is taken down, return the last known values.

        The keys are ``lab``, ``nodes``, ``problem``, ``supervisor``, ``faults``, ``run`` and ``events``. ``nodes``
        holds the health of each node (see NodeHealth), and ``supervisor`` holds each node's state according to the
        supervisor.
        """
        directory = self._lab.directory
        if self._last_snapshot and not directory.exists():
            return {
                **self._last_snapshot,
                "problem": LAB_GONE_MESSAGE,
                "gone": True,
                "faults": [],
                "run": {**self._last_snapshot["run"], "ended": True},
            }
        self._last_snapshot = {
            "lab": self._lab.name,
            "nodes": self._node_statuses,
            "problem": self._poll_error_message,
            "supervisor": self._supervisor.states(),
            "faults": self._describe_faults(),
            "run": _read_run_progress(directory) or self._last_snapshot.get("run", {}),
            "events": self._list_recent_events(),
        }
        return self._last_snapshot

    def _describe_faults(self) -> list[dict[str, object]]:
        """Return a description of each active fault.

        A description includes the fault's age, the time until its lease expires, and how long the supervisor took to
        detect it. All times are in seconds.
        """
        try:
            faults = active(self._lab)
        except LabError as error:
            return [{"kind": str(error), "targets": [], "since": 0, "on_link": False, "left": 0, "detected": None}]
        if not faults:
            return []
        now = time.monotonic()
        recording = build_recording(
            now,
            now,
            journal_path=self._journal.path,
            fault_log_path=self._lab.directory / fault_events.EVENT_LOG_FILE_NAME,
        )
        timings_by_fault_id = {timing.fault.id: timing for timing in measure_fault_timings(recording)}
        return [
            {
                "kind": fault.kind.value,
                "targets": list(fault.targets),
                "on_link": kind_of(fault.kind).family in {Family.PARTITION, Family.LINK},
                "since": (
                    age_seconds := now - timings_by_fault_id[fault.id].fault.injected
                    if fault.id in timings_by_fault_id
                    else 0
                ),
                "left": fault.record.lease - age_seconds,
                "detected": timings_by_fault_id[fault.id].noticed if fault.id in timings_by_fault_id else None,
            }
            for fault in faults
        ]

    def _list_recent_events(self) -> list[dict[str, str]]:
        """Return the time, node and text of the latest cluster events and fault events, newest first."""
        events = [
            {"time": entry["time"], "node": entry.get("node", ""), "text": _format_event(entry)}
            for entry in self._journal.last(MAX_DISPLAYED_EVENTS)
        ]
        events += [
            {
                "time": entry.details["time"],
                "node": ", ".join(entry.details["targets"]),
                "text": f"{entry.details['kind']} {PHRASE_BY_FAULT_EVENT.get(entry.name, entry.name)}",
            }
            for entry in read_events(self._lab.directory / fault_events.EVENT_LOG_FILE_NAME).events[
                -MAX_DISPLAYED_EVENTS:
            ]
        ]
        return sorted(events, key=lambda event: event["time"], reverse=True)[:MAX_DISPLAYED_EVENTS]

    def _poll_nodes_until_stopped(self) -> None:
        while True:
            try:
                self._node_statuses, self._poll_error_message = [asdict(node) for node in self._lab.status()], ""
            except (LabError, OSError) as error:
                self._poll_error_message = str(error)
            if self._stop_requested.wait(NODE_POLL_INTERVAL_SECONDS):
                return


def _read_run_progress(directory: Path) -> dict[str, Any]:
    """Read the progress of the current test run.

    In the result, ``killed`` is true if the run's process exited before the run had finished.
    """
    run_progress = _read_json(directory / PROGRESS_FILE_NAME)
    return (
        {
            **run_progress,
            "killed": not run_progress["ended"] and not _is_process_running(run_progress["pid"], run_progress["began"]),
        }
        if run_progress
        else {}
    )


def _is_process_running(pid: int, expected_start_time: float) -> bool:
    try:
        return abs(psutil.Process(pid).create_time() - expected_start_time) < 1
    except psutil.NoSuchProcess:
        return False


def _format_event(event: JournalEvent) -> str:
    """Format an event from the cluster's journal as a readable message."""
    details = {key: event.get(key, "") for key in ("operation", "action", "state", "reason", "error", "cause")}
    text = TEMPLATE_BY_JOURNAL_EVENT.get(event["event"], f"{event['event']} {{operation}} {{action}} {{state}}").format(
        **details
    )
    reason = details["error"] or details["reason"]
    return " ".join(text.split()) + (f": {reason}" if reason else "")


def _read_json(path: Path) -> dict[str, Any]:
    """Read a JSON file. Return an empty dictionary if the file is missing or is being replaced."""
    try:
        content: dict[str, Any] = json.loads(path.read_text(encoding="utf-8"))
    except (FileNotFoundError, ValueError):
        return {}
    return content
