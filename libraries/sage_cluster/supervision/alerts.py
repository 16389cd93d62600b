"""Turns the supervisor's journal events into alerts about node failures, repairs, quarantines and recoveries."""

from __future__ import annotations

import logging
import queue
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from sage_cluster.context import ClusterContext
from sage_cluster.errors import SageError
from sage_cluster.supervision.leadership import Leadership
from sage_cluster.waiting import Deadline

Event = Mapping[str, Any]
ALERT_NAME_BY_EVENT = {
    "repaired": "repaired",
    "repair failed": "repair_failed",
    "quarantined": "quarantined",
    "unhealthy": "unhealthy",
    "job failed": "job_failed",
    "job given up": "job_given_up",
}
"""Maps journal event names to alert names."""
EVENT_KEYS_SHOWN_IN_ALERTS = ("reason", "action", "seconds", "error", "tried", "job", "attempt")
POLL_SECONDS = 0.5
ALERT_DELAY_IN_HEARTBEATS = 3
"""The number of heartbeat intervals to wait after a manual operation before alerting about a lost node."""
log = logging.getLogger(__name__)


class AlertDispatcher:
    """Sends alerts to ``receivers`` from a background thread.

    If several supervisors are running, only the leader reports a lost node. It first checks the cluster's shared state
    to make sure that no operator has stopped the node or is working on it.
    """

    def __init__(
        self, context: ClusterContext, leadership: Leadership, receivers: Sequence[Callable[[Event], None]]
    ) -> None:
        self._context = context
        self._leadership = leadership
        self._receivers = receivers
        self._events: queue.SimpleQueue[Event | None] = queue.SimpleQueue()
        self._unannounced_incidents: dict[str, Event] = {}
        self._nodes_with_open_incident: set[str] = set()
        self._alert_delay_deadline = Deadline(0)

    def start(self) -> None:
        self._context.journal.observers.append(self._events.put)
        threading.Thread(target=self._dispatch_events, name="alerts", daemon=True).start()

    def stop(self) -> None:
        self._events.put(None)

    def _dispatch_events(self) -> None:
        while True:
            try:
                with suppress(queue.Empty):
                    if (
                        event := self._events.get(timeout=POLL_SECONDS if self._unannounced_incidents else None)
                    ) is None:
                        return
                    self._handle_event(event)
                if self._unannounced_incidents and self._events.empty():
                    self._announce_pending_incidents()
            except SageError as error:
                log.warning("an alert is lost: %s", error)

    def _handle_event(self, event: Event) -> None:
        node, kind = event.get("node", ""), event.get("state") or event["event"]
        if kind == "lost" and node not in self._nodes_with_open_incident and node not in self._unannounced_incidents:
            if not self._unannounced_incidents:
                self._leadership.refresh_lease()
            self._unannounced_incidents[node] = event
        elif kind == "repairing":
            self._announce_incident(node)
        elif kind in ("running", "let go"):
            self._unannounced_incidents.pop(node, None)
            if kind == "running" and node in self._nodes_with_open_incident:
                self._send_alert("recovered", event)
            self._nodes_with_open_incident.discard(node)
        elif event["event"] in ALERT_NAME_BY_EVENT and (event.get("action") != "rejoin" or kind == "repair failed"):
            self._announce_incident(node)
            self._send_alert(ALERT_NAME_BY_EVENT[kind], event)
            if kind == "quarantined":  # a health check quarantines a node without an incident
                self._nodes_with_open_incident.add(node)

    def _announce_pending_incidents(self) -> None:
        leadership = self._leadership
        if leadership.other_operator_is_active or leadership.is_paused or not leadership.is_leader:
            self._alert_delay_deadline = Deadline(
                ALERT_DELAY_IN_HEARTBEATS * self._context.config.load().recovery.heartbeat_interval
            )
        elif self._alert_delay_deadline.has_expired():
            for node in self._unannounced_incidents.keys() & self._context.membership.read_wanted_nodes():
                self._announce_incident(node)

    def _announce_incident(self, node: str) -> None:
        if event := self._unannounced_incidents.pop(node, None):
            self._nodes_with_open_incident.add(node)
            self._send_alert("incident", event)

    def _send_alert(self, name: str, event: Event) -> None:
        origin = {"cluster": self._context.config.load().head.host, "supervisor": socket.gethostname()}
        details = {key: event[key] for key in EVENT_KEYS_SHOWN_IN_ALERTS if event.get(key)}
        for receiver in self._receivers:
            receiver({"event": name, "node": event.get("node", ""), "time": event["time"], **origin, **details})
