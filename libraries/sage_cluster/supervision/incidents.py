"""Reads each node's last incident from the journal, with the times of its detection, repair and resolution."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from datetime import datetime

from sage_cluster.model import Incident
from sage_cluster.operations.journal import JournalEvent

MAX_EVENTS_TO_SCAN = 400
UNHEALTHY_STATES = ("suspect", "lost")


def find_last_incidents(events: Iterable[JournalEvent]) -> dict[str, Incident]:
    """Return the latest incident of each node. ``events`` are journal events in chronological order."""
    incidents: dict[str, Incident] = {}
    detection_time_by_node: dict[str, float] = {}
    earlier_incidents: dict[str, Incident] = {}
    last_relapse_by_node: dict[str, JournalEvent] = {}
    for event in events:
        if event["event"] in ("supervisor started", "supervisor stopped"):
            incidents = {name: replace(entry, over=entry.over or event["time"]) for name, entry in incidents.items()}
        name = event.get("node", "")
        incident = incidents.get(name)
        is_unhealthy_observation = event["event"] == "observed" and event.get("state") in UNHEALTHY_STATES
        if incident and incident.swings and event["event"] == "decided":
            # A failure that needs a repair is an incident of its own, with its own times.
            relapse = last_relapse_by_node.get(name, event)
            incident = replace(incident, noticed=relapse["time"], swings=0)
            detection_time_by_node[name] = relapse["monotonic"]
        if event["event"] == "observed" and event.get("state") != "running":
            last_relapse_by_node.setdefault(name, event)
        elif event["event"] == "observed":
            last_relapse_by_node.pop(name, None)
        if (is_unhealthy_observation or event["event"] == "quarantined") and (incident is None or incident.over):
            earlier_incidents |= {name: incident} if incident else {}
            incident = Incident(event.get("reason", ""), event["time"])
            detection_time_by_node[name] = event["monotonic"]
        if incident and not incident.over and _is_caused_by_stop(incident, event):
            del incidents[name]
            incidents |= {name: earlier_incidents.pop(name)} if name in earlier_incidents else {}
        elif incident and not incident.over:
            incidents[name] = _update_incident(
                incident, event, round(event["monotonic"] - detection_time_by_node[name], 3)
            )
    return incidents


def _is_caused_by_stop(incident: Incident, event: JournalEvent) -> bool:
    """Return whether the event shows that an operator had begun to stop the node before the incident was detected.

    A supervisor sees Ray exit before it learns of a colleague's command.
    """
    stop_time = event.get("stopped_at") if event["event"] == "let go" else None
    return bool(
        stop_time and not incident.repaired and stop_time <= datetime.fromisoformat(incident.noticed).timestamp()
    )


def _update_incident(incident: Incident, event: JournalEvent, seconds_since_detection: float) -> Incident:
    event_time = event["time"]
    if swings := event.get("swings"):
        incident = replace(incident, swings=swings)
    match event["event"], event.get("state"):
        case "observed", "running" if swings:
            pass
        case "diagnosed", _:
            cause, detail, evidence = event.get("cause", ""), event.get("detail", ""), event.get("evidence", "")
            incident = replace(incident, cause=cause, detail=detail, evidence=evidence)
        case ("observed", "running") | ("stable", _):
            incident = replace(
                incident, over=event_time, seconds=incident.seconds if incident.repaired else seconds_since_detection
            )
        case "observed", "lost" if not incident.decided and not incident.quarantined:
            incident = replace(incident, reason=event.get("reason", ""))
        case "decided", _ if not incident.decided:
            incident = replace(incident, decided=event_time, action=event.get("action", ""))
        case "repaired", _:
            incident = replace(incident, repaired=event_time, seconds=seconds_since_detection, repair_error="")
        case "repair failed", _:
            incident = replace(incident, repair_error=event.get("error", "").partition("\n")[0])
        case "let go", _:
            incident = replace(incident, over=event_time)
        case "quarantined", _:  # a failed health check gives a reason
            incident = replace(incident, quarantined=event_time, reason=event.get("reason", incident.reason))
    return incident
