"""Determines a node's health from its heartbeats and from the state that Ray reports."""

from __future__ import annotations

import queue
import random
import threading
import time
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TypedDict, final

from sage_cluster.config.schema import RecoveryConfig
from sage_cluster.model import SupervisorView
from sage_cluster.on_node.protocol import CauseReport, DiagnosisMessage, Heartbeat, HeartbeatMessage, ProcessExitMessage
from sage_cluster.on_node.watching.conditions import ADDRESS_LOST_STATUS, FILES_MISSING_STATUS
from sage_cluster.supervision.hang_limits import HangLimits

MAX_BACKOFF_DOUBLINGS = 32
REJOIN_TIMEOUT_SECONDS = 30.0  # how long a surviving worker may take to reconnect to a restarted head
FAILURE_CONFIRMATION_SECONDS = 2.0  # how long Ray must disagree with a node's heartbeat before Ray is believed
MIN_SWINGS_OF_FLAPPING = 3
"""The number of relapses, each within ``stable_after`` of an unaided recovery, from which a node is flapping."""


class Health(StrEnum):
    """The state of a supervised node."""

    RUNNING = "running"
    SUSPECT = "suspect"  # the problem may be temporary, or is only reported
    LOST = "lost"  # the node is down, and is repaired as soon as it is reachable
    RECOVERING = "recovering"  # a repair is under way
    QUARANTINED = "quarantined"  # repairs did not help, so an operator must investigate


class RepairAction(StrEnum):
    """The actions that can repair a node."""

    NONE = ""
    START = "start"  # its raylet is gone
    FENCE = "fence"  # kill the remaining Ray processes, then start
    DASHBOARD = "dashboard"  # run the dashboard again


@final
class ConnectionStatus(TypedDict, total=False):
    """An update on the supervisor's connection to a node. Omitted keys keep their previous values."""

    contact_error: str
    sshd_refuses: bool
    watch_error: str  # an unexpected error


NodeEvent = HeartbeatMessage | ProcessExitMessage | DiagnosisMessage | ConnectionStatus


@dataclass
class DamagedPart:
    """The history of one of a node's lesser servers that has failed. ``reason`` is empty while it works."""

    reason: str = ""
    restart_count: int = 0
    next_restart_time: float = 0.0
    restored_at: float = 0.0


@dataclass
class NodeRecord:
    """The supervisor's health and repair data for one node. Times are in seconds on the monotonic clock."""

    name: str
    role: str
    monitored_since: float
    heartbeat: Heartbeat | None = None
    last_heartbeat_time: float = 0.0
    contact_error: str = ""
    sshd_refuses: bool = False
    oom_killed_roles: set[str] = field(default_factory=set)  # roles that ended after an OOM kill, until they run again
    watch_error: str = ""  # an unexpected error, kept until it is reported
    state: Health | None = None
    reason: str = ""
    unhealthy_since: float | None = None
    running_since: float | None = None
    attempts: int = 0
    next_repair_time: float = 0.0
    rejoin_deadline: float = 0.0  # after a head outage, a surviving worker must reappear in Ray by this time
    repair_history: list[str] = field(default_factory=list)
    dashboard_restart_count: int = 0  # restarts of the node's dashboard
    next_dashboard_restart_time: float = 0.0
    health_check_error: str = ""  # why the last health check failed
    is_quarantined_by_check: bool = False  # whether the health check caused the quarantine
    start_time_by_symptom: dict[str, float] = field(default_factory=dict)  # the health, and each suspended role
    is_stalled: bool = False  # whether the journal has reported a stall since the node last ran
    diagnosis: CauseReport | None = None  # the node's explanation of an exit, until it is recorded or outdated
    awaits_diagnosis: bool = False  # whether such an explanation belongs to the open incident
    cause: CauseReport | None = None  # the recorded cause of the open incident
    parts: dict[str, DamagedPart] = field(default_factory=dict)
    warning_by_filling_disk: dict[str, str] = field(default_factory=dict)
    swings: int | None = None  # relapses in a row; None unless the node's last trouble is recent and passed unaided

    @property
    def is_flapping(self) -> bool:
        return (self.swings or 0) >= MIN_SWINGS_OF_FLAPPING

    def list_damaged_parts(self) -> list[str]:
        """Return the names of the parts whose failure has been recorded, and that do not work yet."""
        return [name for name, part in self.parts.items() if part.reason]

    def is_awaiting_first_heartbeat(self, now: float, settings: RecoveryConfig) -> bool:
        """Return whether the supervisor is still waiting for the node's first heartbeat.

        The node's health cannot be assessed during this wait, which lasts at most ``settings.suspect_after`` seconds.
        """
        return self.state is None and self.heartbeat is None and now - self.monitored_since <= settings.suspect_after

    @property
    def operator_view(self) -> SupervisorView:
        """The node's state as shown to operators. A running node with a failed health check or part is suspect."""
        problem = self.health_check_error or "; ".join(part.reason for part in self.parts.values() if part.reason)
        state = Health.SUSPECT if problem and self.state is Health.RUNNING else self.state
        reason = self.reason or problem or "; ".join(self.warning_by_filling_disk.values())
        return {"state": str(state), "reason": reason, "tried": self.repair_history}

    def discard_heartbeat(self, now: float) -> None:
        """Clear the node's last heartbeat and ``unhealthy_since``, as if monitoring began at ``now``.

        Call this method when earlier observations no longer apply, for example because the raylet has been replaced.
        """
        self.monitored_since, self.heartbeat, self.unhealthy_since = now, None, None
        self.start_time_by_symptom = {}

    def measure_symptom(self, symptom: str, now: float) -> float:
        """Return for how many seconds the heartbeats have shown this health, or this role as suspended."""
        return now - self.start_time_by_symptom.get(symptom, now)

    def reset_repair_history(self, now: float) -> None:
        """Clear the node's repair history after an operator has started the node.

        The last heartbeat is kept only if it shows that Ray is running. Keeping it lets the supervisor detect a crash
        before the next heartbeat arrives.
        """
        self.attempts, self.dashboard_restart_count, self.next_repair_time, self.repair_history = 0, 0, 0.0, []
        self.diagnosis = None  # it explains the operator's own stop
        last_heartbeat = self.heartbeat
        self.discard_heartbeat(now)
        if last_heartbeat and self._shows_running_ray(last_heartbeat):
            self.heartbeat = last_heartbeat

    def _shows_running_ray(self, heartbeat: Heartbeat) -> bool:
        required_roles = {"raylet", "gcs"} if self.role == "head" else {"raylet"}
        return required_roles.issubset(heartbeat.get("running", ()))

    def apply_event(self, event: NodeEvent, now: float) -> None:
        if "heartbeat" in event:
            self.heartbeat, self.last_heartbeat_time, self.contact_error = event["heartbeat"], now, ""
            self.oom_killed_roles.difference_update(self.heartbeat.get("running", ()))
            symptoms = (self.heartbeat.get("health", ""), *self.heartbeat.get("stopped", ()))
            self.start_time_by_symptom = {name: self.start_time_by_symptom.get(name, now) for name in symptoms}
            if self.diagnosis and self._shows_running_ray(self.heartbeat):
                self.diagnosis = None
        elif "diagnosis" in event:
            if not self.diagnosis or event["diagnosis"]["cause"] == "reboot":  # the first exit causes the others
                self.diagnosis = event["diagnosis"]
        elif "ended" in event:
            if event.get("after_oom_kill"):
                self.oom_killed_roles.add(event["ended"])
            if self.heartbeat:
                running_roles = [role for role in self.heartbeat["running"] if role != event["ended"]]
                self.heartbeat = {**self.heartbeat, "running": running_roles}
        else:
            self.contact_error = event.get("contact_error", self.contact_error)
            self.sshd_refuses = event.get("sshd_refuses", self.sshd_refuses)
            self.watch_error = event.get("watch_error", self.watch_error)


@dataclass(frozen=True)
class HealthVerdict:
    """The result of assessing a node's health, including the repair that the node needs, and any evident cause.

    A *stalled* node is suspect, and takes no new work. It is reported at once, but fenced only at its limit.
    """

    state: Health
    reason: str = ""
    repair: RepairAction = RepairAction.NONE
    cause: str = field(default="", compare=False)
    is_stalled: bool = field(default=False, compare=False)


def assess_health(  # noqa: PLR0911, PLR0912 - one return per cause, the most severe first
    record: NodeRecord,
    ray_states: Mapping[str, str] | None,
    now: float,
    settings: RecoveryConfig,
    limits: HangLimits,
    head_session: str = "",
) -> HealthVerdict:
    """Determine a node's health from its heartbeats and from the state that Ray reports.

    ``ray_states`` maps node ids to their states in Ray. It is None if Ray cannot be queried. ``head_session`` is
    the name of the head's Ray session.
    """
    seconds_without_heartbeat = now - (record.last_heartbeat_time if record.heartbeat else record.monitored_since)
    if record.heartbeat is None and record.state and seconds_without_heartbeat <= settings.suspect_after:
        return HealthVerdict(record.state, record.reason)
    if record.heartbeat is None or seconds_without_heartbeat > settings.suspect_after:
        return _assess_node_without_heartbeat(record, ray_states, seconds_without_heartbeat, settings)
    heartbeat = record.heartbeat
    oom_suffix = " after an OOM kill" if record.oom_killed_roles - {"dashboard"} else ""
    if record.role == "head" and "gcs" not in heartbeat["running"]:
        return HealthVerdict(Health.LOST, f"its GCS ended{oom_suffix}", RepairAction.START)
    if "raylet" not in heartbeat["running"]:
        return HealthVerdict(Health.LOST, f"its raylet ended{oom_suffix}", RepairAction.START)
    is_rejoining = now < record.rejoin_deadline
    ray_state = ray_states.get(heartbeat["node_id"], "unknown") if ray_states is not None else "ALIVE"
    grace_seconds = max(
        FAILURE_CONFIRMATION_SECONDS, 2 * settings.heartbeat_interval
    )  # Ray's node states may lag by one query plus one heartbeat
    if ray_state == "unknown" and head_session and heartbeat["session"] == head_session:
        patience_seconds = max(grace_seconds, limits.raylet)  # it has joined this head, whose answer may be old
    else:
        patience_seconds = grace_seconds
    is_given_up = (
        ray_state != "ALIVE"
        and not is_rejoining
        and record.unhealthy_since is not None
        and now - record.unhealthy_since >= patience_seconds
    )
    if verdict := _assess_stall(record, heartbeat, now, limits, is_given_up=is_given_up):
        return verdict
    if ray_state == "unknown" and now - record.monitored_since < grace_seconds:
        return HealthVerdict(record.state or Health.RUNNING, record.reason)  # the node has only just joined
    if ray_state != "ALIVE":
        reason = f"its raylet runs, but Ray calls it {ray_state}"
        if is_rejoining:
            return HealthVerdict(Health.SUSPECT, f"{reason}: it is looking for its head")
        if not is_given_up:
            return HealthVerdict(Health.SUSPECT, reason)
        return HealthVerdict(Health.LOST, reason, RepairAction.FENCE)
    if record.role == "head" and "dashboard" not in heartbeat["running"] and heartbeat["dashboard_wanted"]:
        return HealthVerdict(Health.SUSPECT, "its dashboard ended", RepairAction.DASHBOARD)
    if record.sshd_refuses:
        return HealthVerdict(Health.SUSPECT, "its sshd does not listen; Ray is healthy, so nothing is repaired")
    return HealthVerdict(Health.RUNNING)


def _assess_stall(
    record: NodeRecord, heartbeat: Heartbeat, now: float, limits: HangLimits, *, is_given_up: bool
) -> HealthVerdict | None:
    """Return the verdict on a node whose Ray runs but cannot work, or None for any other node.

    A fence ends the node's work, so it waits for the symptom's limit, unless Ray has given the node up.
    """
    health, cause = heartbeat["health"], ""
    seconds = record.measure_symptom(health, now)
    suspended_roles = [role for role in heartbeat["stopped"] if role in ("raylet", "gcs")]
    if health == FILES_MISSING_STATUS:
        reason, cause = "its sockets or logs were deleted from temp_dir", "files deleted"
        if seconds < FAILURE_CONFIRMATION_SECONDS:  # a raylet that is ending removes its sockets itself
            return HealthVerdict(Health.SUSPECT, reason)
        # Running work needs no socket file. The head's fence would end the work of all nodes.
        is_due = seconds >= limits.damage or (record.role != "head" and heartbeat.get("is_idle", False))
    elif health == ADDRESS_LOST_STATUS:
        reason, cause = "its machine no longer has the address that Ray uses", "address changed"
        is_due = seconds >= limits.address
    elif suspended_roles:
        reason = f"its {' and '.join(suspended_roles)} hangs"
        is_due = any(
            record.measure_symptom(role, now) >= (limits.gcs if role == "gcs" else limits.raylet)
            for role in suspended_roles
        )
    elif health == "hung":
        if now < record.rejoin_deadline:
            return HealthVerdict(Health.SUSPECT, "its raylet hangs: it is looking for its head")
        # This may be only the agent. If it is the raylet, Ray gives the node up sooner.
        reason, is_due = "its raylet hangs", seconds >= limits.damage
    else:
        return None
    if is_due or is_given_up:
        return HealthVerdict(Health.LOST, reason, RepairAction.FENCE, cause)
    return HealthVerdict(Health.SUSPECT, reason, cause=cause, is_stalled=True)


def _assess_node_without_heartbeat(
    record: NodeRecord, ray_states: Mapping[str, str] | None, seconds_without_heartbeat: float, settings: RecoveryConfig
) -> HealthVerdict:
    node_id = record.heartbeat["node_id"] if record.heartbeat else ""
    if record.sshd_refuses and ray_states is not None and ray_states.get(node_id) == "ALIVE":
        return HealthVerdict(Health.SUSPECT, "its sshd does not listen, but Ray calls it ALIVE: nothing is repaired")
    error_suffix = f" ({record.contact_error.splitlines()[0]})" if record.contact_error else ""
    if seconds_without_heartbeat < settings.silent_after:
        return HealthVerdict(Health.SUSPECT, f"no heartbeat for {seconds_without_heartbeat:.1f} s{error_suffix}")
    return HealthVerdict(Health.LOST, f"silent{error_suffix}")


def compute_backoff_seconds(attempt: int, settings: RecoveryConfig) -> float:
    """Return the number of seconds to wait after an attempt, using exponential backoff with jitter.

    Attempts are numbered from 1.
    """
    delay = min(settings.backoff * 2.0 ** min(attempt - 1, MAX_BACKOFF_DOUBLINGS), settings.backoff_limit)
    return delay * random.uniform(0.5, 1.5)  # noqa: S311 - jitter needs no secure randomness


class NodeEventQueue:
    """A queue of heartbeats, process exits and connection updates from the nodes. Any thread may call `put`."""

    def __init__(self) -> None:
        self._queue: queue.SimpleQueue[tuple[NodeRecord, NodeEvent]] = queue.SimpleQueue()
        self._process_ended = threading.Event()

    def put(self, record: NodeRecord, event: NodeEvent) -> None:
        self._queue.put((record, event))
        if _is_about_exit(event):
            self._process_ended.set()

    def wait_and_apply_events(self, records: Mapping[str, NodeRecord], timeout_seconds: float) -> set[str]:
        """Wait for ``timeout_seconds`` or until a Ray process exits, then apply the queued events to ``records``.

        Returns the names of the nodes on which a process exited. An event is dropped if its node's record has been
        removed or replaced in the meantime.
        """
        self._process_ended.wait(timeout_seconds)  # batch heartbeats: waking up for each costs more than applying it
        self._process_ended.clear()
        nodes_with_process_exits: set[str] = set()
        for _ in range(self._queue.qsize()):
            record, event = self._queue.get()
            if records.get(record.name) is record:
                record.apply_event(event, time.monotonic())
                nodes_with_process_exits |= {record.name} if _is_about_exit(event) else set()
        return nodes_with_process_exits


def _is_about_exit(event: NodeEvent) -> bool:
    return "ended" in event or "diagnosis" in event


def get_ray_node_states(head: NodeRecord | None, now: float, settings: RecoveryConfig) -> dict[str, str] | None:
    """Return the node states that Ray reported in the head's last heartbeat, keyed by node id.

    Returns None if Ray could not be queried or the heartbeat is too old.
    """
    if head is None or head.heartbeat is None or head.heartbeat["nodes"] is None:
        return None
    if now - head.last_heartbeat_time > settings.suspect_after:
        return None
    return {row["node_id"]: row["state"] for row in head.heartbeat["nodes"]}
