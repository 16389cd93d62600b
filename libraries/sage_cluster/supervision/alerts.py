"""Turns the supervisor's journal events into alerts about node failures, repairs, quarantines and recoveries."""

from __future__ import annotations

import logging
import queue
import socket
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any

from sage_cli.waiting import Deadline
from sage_cluster.context import ClusterContext
from sage_cluster.errors import SageError
from sage_cluster.supervision.causes import UNKNOWN_CAUSE
from sage_cluster.supervision.leadership import Leadership

Event = Mapping[str, Any]
ALERT_NAME_BY_EVENT = {
    "repaired": "repaired",
    "repair failed": "repair_failed",
    "quarantined": "quarantined",
    "unhealthy": "unhealthy",
    "job failed": "job_failed",
    "job given up": "job_given_up",
    "application unhealthy": "application_unhealthy",
    "application recovered": "application_recovered",
    "damaged": "damaged",
    "restored": "restored",
    "disk filling": "disk_filling",
    "disk relieved": "disk_relieved",
}
"""Maps journal event names to alert names."""
EVENT_KEYS_SHOWN_IN_ALERTS = (
    "reason",
    "action",
    "seconds",
    "error",
    "tried",
    "job",
    "application",
    "attempt",
    "part",
    "directory",
    "swings",
)
CAUSE_KEYS = ("cause", "detail", "evidence")
ALERTS_WITH_CAUSE = ("incident", "repaired", "repair_failed", "quarantined", "recovered")
DIAGNOSIS_TIMEOUT_SECONDS = 1.0
"""How long the alert about a lost node waits for its cause, which usually follows within milliseconds."""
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
        self._diagnosis_by_node: dict[str, Event] = {}
        self._diagnosis_deadlines: dict[str, Deadline] = {}
        self._nodes_under_repair: set[str] = set()
        self._quarantines_awaiting_alert: dict[str, Event] = {}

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
        if state_or_event_name == "running" and event.get("swings"):
            return  # the incident of a flapping node stays open
        if (
            (state_or_event_name == "lost" or event.get("swings") or event.get("stalled"))
            and node not in self._nodes_with_open_incident
            and node not in self._incidents_awaiting_alert
        ):
            if not self._incidents_awaiting_alert:
                self._leadership.refresh_lease()
            self._incidents_awaiting_alert[node] = event
            self._diagnosis_by_node.pop(node, None)  # that of an ended dashboard
            self._diagnosis_deadlines[node] = Deadline(DIAGNOSIS_TIMEOUT_SECONDS)
        elif state_or_event_name == "diagnosed":
            self._diagnosis_by_node[node] = event
        elif state_or_event_name == "repairing":
            self._nodes_under_repair.add(node)
        elif event["event"] == "quarantined" and node in self._incidents_awaiting_alert:
            self._nodes_under_repair.add(node)
            self._quarantines_awaiting_alert[node] = event  # it waits for the cause too
        elif state_or_event_name in ("running", "stable", "let go"):
            self._end_incident(node, event, has_recovered=state_or_event_name != "let go")
        elif event["event"] in ALERT_NAME_BY_EVENT and (
            event.get("action") != "rejoin" or state_or_event_name == "repair failed"
        ):
            self._send_incident_alert(node)
            self._send_alert(ALERT_NAME_BY_EVENT[state_or_event_name], event)
            if state_or_event_name == "quarantined":  # a health check quarantines a node without an incident
                self._nodes_with_open_incident.add(node)

    def _end_incident(self, node: str, event: Event, *, has_recovered: bool) -> None:
        if node in self._nodes_under_repair:
            self._send_incident_alert(node)
        self._incidents_awaiting_alert.pop(node, None)
        if has_recovered and node in self._nodes_with_open_incident:
            self._send_alert("recovered", event)
        self._nodes_with_open_incident.discard(node)
        self._nodes_under_repair.discard(node)
        self._diagnosis_by_node.pop(node, None)

    def _send_pending_incident_alerts(self) -> None:
        ready_nodes = {
            node
            for node in self._incidents_awaiting_alert
            if node in self._diagnosis_by_node or self._diagnosis_deadlines[node].has_expired()
        }
        for node in ready_nodes & self._nodes_under_repair:  # a repair has already read the shared state
            self._send_incident_alert(node)
        leadership = self._leadership
        if leadership.other_operator_is_active or leadership.is_paused or not leadership.is_leader:
            self._alert_delay_deadline = Deadline(
                ALERT_DELAY_IN_HEARTBEATS * self._context.config.load().recovery.heartbeat_interval
            )
        elif self._alert_delay_deadline.has_expired():
            for node in ready_nodes & self._context.membership.read_wanted_nodes():
                self._send_incident_alert(node)

    def _send_incident_alert(self, node: str) -> None:
        if event := self._incidents_awaiting_alert.pop(node, None):
            self._nodes_with_open_incident.add(node)
            self._send_alert("incident", event)
        if event := self._quarantines_awaiting_alert.pop(node, None):
            self._send_alert("quarantined", event)

    def _send_alert(self, alert_name: str, event: Event) -> None:
        alert_origin_fields = {"cluster": self._context.config.load().head.host, "supervisor": socket.gethostname()}
        details = {key: event[key] for key in EVENT_KEYS_SHOWN_IN_ALERTS if event.get(key)}
        node = event.get("node", "")
        if alert_name in ALERTS_WITH_CAUSE and node in self._nodes_with_open_incident:
            diagnosis = self._diagnosis_by_node.get(node, {"cause": UNKNOWN_CAUSE})
            details |= {key: diagnosis[key] for key in CAUSE_KEYS if diagnosis.get(key)}
        for receiver in self._receivers:
            receiver(
                {
                    "event": alert_name,
                    "node": node,
                    "time": event["time"],
                    **alert_origin_fields,
                    **details,
                }
            )
