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
PENDING_ALERT_POLL_SECONDS = 0.5
ALERT_DELAY_IN_HEARTBEATS = 3
"""The number of heartbeat intervals to wait after a manual operation before alerting about a lost node."""
log = logging.getLogger(__name__)


class AlertDispatcher:
    """Sends alerts to ``receivers`` from a background thread.

    If several supervisors are running, only the leader reports a lost node. The leader first checks the cluster's
    shared state, to make sure that no operator has stopped the node or is running a command.
    """

    def __init__(
        self, context: ClusterContext, leadership: Leadership, receivers: Sequence[Callable[[Event], None]]
    ) -> None:
        self._context = context
        self._leadership = leadership
        self._receivers = receivers
        self._events: queue.SimpleQueue[Event | None] = queue.SimpleQueue()
        self._incidents_awaiting_alert: dict[str, Event] = {}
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
                        event := self._events.get(
                            timeout=PENDING_ALERT_POLL_SECONDS if self._incidents_awaiting_alert else None
                        )
                    ) is None:
                        return
                    self._handle_event(event)
                if self._incidents_awaiting_alert and self._events.empty():
                    self._send_pending_incident_alerts()
            except SageError as error:
                log.warning("an alert is lost: %s", error)

    def _handle_event(self, event: Event) -> None:
        node, state_or_event_name = event.get("node", ""), event.get("state") or event["event"]
        if (
            state_or_event_name == "lost"
            and node not in self._nodes_with_open_incident
            and node not in self._incidents_awaiting_alert
        ):
            if not self._incidents_awaiting_alert:
                self._leadership.refresh_lease()
            self._incidents_awaiting_alert[node] = event
        elif state_or_event_name == "repairing":
            self._send_incident_alert(node)
        elif state_or_event_name in ("running", "let go"):
            self._incidents_awaiting_alert.pop(node, None)
            if state_or_event_name == "running" and node in self._nodes_with_open_incident:
                self._send_alert("recovered", event)
            self._nodes_with_open_incident.discard(node)
        elif event["event"] in ALERT_NAME_BY_EVENT and (
            event.get("action") != "rejoin" or state_or_event_name == "repair failed"
        ):
            self._send_incident_alert(node)
            self._send_alert(ALERT_NAME_BY_EVENT[state_or_event_name], event)
            if state_or_event_name == "quarantined":  # a health check quarantines a node without an incident
                self._nodes_with_open_incident.add(node)

    def _send_pending_incident_alerts(self) -> None:
        leadership = self._leadership
        if leadership.other_operator_is_active or leadership.is_paused or not leadership.is_leader:
            self._alert_delay_deadline = Deadline(
                ALERT_DELAY_IN_HEARTBEATS * self._context.config.load().recovery.heartbeat_interval
            )
        elif self._alert_delay_deadline.has_expired():
            for node in self._incidents_awaiting_alert.keys() & self._context.membership.read_wanted_nodes():
                self._send_incident_alert(node)

    def _send_incident_alert(self, node: str) -> None:
        if event := self._incidents_awaiting_alert.pop(node, None):
            self._nodes_with_open_incident.add(node)
            self._send_alert("incident", event)

    def _send_alert(self, alert_name: str, event: Event) -> None:
        alert_origin_fields = {"cluster": self._context.config.load().head.host, "supervisor": socket.gethostname()}
        details = {key: event[key] for key in EVENT_KEYS_SHOWN_IN_ALERTS if event.get(key)}
        for receiver in self._receivers:
            receiver(
                {
                    "event": alert_name,
                    "node": event.get("node", ""),
                    "time": event["time"],
                    **alert_origin_fields,
                    **details,
                }
            )
