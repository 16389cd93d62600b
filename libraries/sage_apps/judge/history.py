"""The history of a workload's requests.

A history merges the logs of the workload's driver and of all nodes, with all timestamps on the same clock.
"""

from __future__ import annotations

import json
import math
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from pathlib import Path
from typing import Any

from sage_apps.judge.stream_record import StreamRecord, find_usual_endings
from sage_cli.formats import FORMAT_VERSION_ENTRY, UPGRADE_ADVICE, describe_unsupported_format
from sage_harness.vocabulary.faults import get_traits
from sage_results.recording.events import Event, read_events
from sage_results.recording.recording import Fault

NODE_ACTIVITY_EVENT, WARM_UP_ENDED_EVENT, TEST_BEGAN_EVENT = "ran", "warm", "test began"
REPLICAS_RESTORED_EVENT, REPLICAS_MISSING_EVENT = "replicas returned", "replicas missing"
READ_BACK_EVENT, CHECK_FAILED_EVENT = "read back", "check failed"
UPGRADE_BEGAN_EVENT, UPGRADE_ENDED_EVENT = "upgrade began", "upgrade ended"
RECOVERY_SHOWN_EVENT = "recovery shown"
BASELINE_EVENT, FINAL_CHECK_EVENT, WRITES_IN_REPLICAS_EVENT = "baseline", "final check", "writes in replicas"
TARGET_IDLE_EVENT, UNSYNCED_WRITES_KEPT_EVENT = "target idle", "unsynced writes kept"


class RequestOutcome(StrEnum):
    """The outcome of a request."""

    ANSWERED = "answered"
    FAILED = "failed"
    UNANSWERED = "unanswered"
    """The request may or may not have been executed."""


@dataclass(frozen=True)
class Execution:
    """One execution of a request on a node, with monotonic times. ``ended_at`` is None if it was interrupted."""

    node: str
    started_at: float
    ended_at: float | None
    cpus: float = 0.0


@dataclass(frozen=True)
class Request:
    """One request that a workload sent to the cluster. Times are in seconds on the monotonic clock.

    ``recipient`` identifies what the request was sent to, such as an actor. ``expected_answer`` is the correct answer,
    if known. ``is_retryable`` is true if Ray may retry the request; the promise ``lose nothing`` requires an answer to
    every such request. ``error_type`` is the name of the exception type, and ``is_ray_error`` is true if Ray itself
    raised the exception.
    """

    id: str
    workload_name: str
    recipient: str
    sent_at: float
    expected_answer: Any
    is_retryable: bool
    outcome: RequestOutcome
    ended_at: float
    answer: Any = None
    error_type: str = ""
    error_message: str = ""
    is_ray_error: bool = False
    executions: tuple[Execution, ...] = ()
    upgrade_expected_and_actual: tuple[str, ...] = ()
    """The expected and the actual answer for the upgraded service. Empty if both versions should answer alike."""
    is_write: bool = False
    is_declined: bool = False
    """Whether the answer had an error status that the request accepts."""
    stream: StreamRecord | None = None

    @property
    def responded_at(self) -> float:
        """The time of a stream's first token, or else of the request's end."""
        first_token = self.stream.first_token if self.stream else None
        return self.ended_at if first_token is None else self.sent_at + first_token

    @property
    def wait_seconds(self) -> float:
        """The seconds for which the client had nothing to show."""
        return self.responded_at - self.sent_at

    @property
    def has_timed_out(self) -> bool:
        """Whether the client gave up waiting for the answer."""
        return self.error_type == TimeoutError.__name__


@dataclass(frozen=True)
class WriteRecord:
    """A write request with a unique value, and the result of reading that value back later.

    ``copy_count`` is the number of stored copies. If the read failed, ``copy_count`` is None and ``error`` gives the
    reason. ``duplicate_blind_spot`` says why the read would not have shown a second copy. The doubts say how the
    record differs from those without faults, in a way that may mean a loss or a duplicate.
    """

    request: Request
    unique_value: str
    copy_count: int | None
    error: str = ""
    duplicate_blind_spot: str = ""
    was_read_by_new_replicas: bool = False
    loss_doubt: str = ""
    duplicate_doubt: str = ""

    @property
    def is_acknowledged(self) -> bool:
        return self.request.outcome is RequestOutcome.ANSWERED and not self.request.is_declined


@dataclass(frozen=True)
class FinalCheck:
    """The result of the requests that a service got after its traffic had ended.

    ``problem`` describes the answer that failed the check. ``data_rows`` is the number of rows in all data files.
    """

    asked: int = 0
    answered: int = 0
    problem: str = ""
    has_timed_out: bool = False
    fastest_seconds: float = 0.0
    sent_data_rows: int = 0
    data_rows: int = 0


@dataclass(frozen=True)
class ActorLifetime:
    """The lifetime of one actor process, from its first heartbeat to its last. ``actor_name`` identifies the actor."""

    actor_name: str
    incarnation_id: str
    node: str
    first_heartbeat_at: float
    last_heartbeat_at: float


@dataclass(frozen=True)
class History:
    """All requests and faults of a run. ``start_times`` and ``end_times`` are keyed by workload name."""

    requests: tuple[Request, ...]
    actor_lifetimes: tuple[ActorLifetime, ...] = ()
    faults: tuple[Fault, ...] = ()
    start_times: dict[str, float] = field(default_factory=dict)
    end_times: dict[str, float] = field(default_factory=dict)
    cpus_by_node: dict[str, float] = field(default_factory=dict)
    """The number of CPUs that each node offers to Ray."""
    promise_phrases: tuple[str, ...] = ()
    """The requirements to check, such as ``lose nothing``, as written in the test suite."""
    driver_output: str = ""
    """The driver's diagnostic output, such as the reason for its exit."""
    reproducing_test_row: str = ""
    """A test row that reproduces this run by naming the exact node and time of the fault."""
    node_activity_times: tuple[tuple[str, float], ...] = ()
    """The ``(node, time)`` pairs that record when a node was found to have run tasks or actors."""
    http_workload_names: frozenset[str] = frozenset()
    """The names of the workloads that send HTTP requests. For these, an answer to a later request ends a stall."""
    replicas_restored_at: float | None = None
    """When the service had all replicas again. Infinite if they never returned; None if there is no service."""
    warm_up_end_time: float | None = None
    """The time at which the warm-up period ended."""
    test_start_time: float | None = None
    writes: tuple[WriteRecord, ...] = ()
    failed_check_messages: tuple[str, ...] = ()
    """The failure messages of additional checks, such as a user's command."""
    upgrade_start_time: float = math.inf
    upgrade_end_time: float = math.inf
    baseline_latencies: dict[str, list[float]] = field(default_factory=dict)
    """The seconds that a service took for each request without faults, by recipient."""
    final_check: FinalCheck | None = None
    keeps_writes_in_replicas: bool = False
    """Whether the service forgets its writes with its replicas, even without faults."""
    baseline_waits: dict[str, list[float]] = field(default_factory=dict)
    """As ``baseline_latencies``, but a stream counts until its first token. Empty if no stream was recorded."""
    baseline_streams: dict[str, list[StreamRecord]] = field(default_factory=dict)
    short_row_end_time: float | None = None
    """When the traffic would have ended if the answers were short. None if they are short."""
    idle_target_message: str = ""
    """A message about a fault's target that served none of a service's requests."""
    fault_that_kept_unsynced_writes: str = ""
    """A power loss on the store, with its target, after which the lab still had the data that was not synced."""

    @property
    def was_disturbed(self) -> bool:
        """Whether a fault or an upgrade happened during the run."""
        return bool(self.faults) or self.upgrade_start_time < math.inf

    @property
    def reference_time(self) -> float:
        """The time from which the timestamps in messages are counted.

        This is the start of the test. If that is unknown, it is the start of the first workload.
        """
        return min(self.start_times.values(), default=0.0) if self.test_start_time is None else self.test_start_time

    def get_requests(self, workload_name: str) -> list[Request]:
        """Return a workload's requests in the order in which they were sent."""
        return [request for request in self.requests if request.workload_name == workload_name]


def fault_to_event(fault: Fault) -> Event:
    """Convert an injected fault to a history event. For the work, a node that is lost for good is never healed."""
    healed_at = None if get_traits(fault.kind).stays_down else fault.healed
    details = {"kind": fault.kind, "targets": fault.targets, "effective": fault.effective, "healed": healed_at}
    return Event(fault.injected, "fault", "", details)


def make_promises_event(timestamp: float, promises: Iterable[object]) -> Event:
    """Create a history event that lists the workload's requirements, such as ``lose nothing``."""
    return Event(timestamp, "should", "", {"promises": [str(promise) for promise in promises]})


def make_replay_event(timestamp: float, robot_arguments: Iterable[object]) -> Event:
    """Create an event that stores the Robot test arguments needed to reproduce this run."""
    return Event(timestamp, "row", "", {"cells": [str(cell) for cell in robot_arguments]})


def make_baseline_event(timestamp: float, baseline: History) -> Event:
    """Create a history event that holds the latencies of a service's run without faults."""
    latencies: dict[str, list[float]] = defaultdict(list)
    waits: dict[str, list[float]] = defaultdict(list)
    streams: dict[str, list[dict[str, Any]]] = defaultdict(list)
    for request in baseline.requests:
        if request.outcome is RequestOutcome.ANSWERED:
            latencies[request.recipient].append(round(request.ended_at - request.sent_at, 4))
            waits[request.recipient].append(round(request.wait_seconds, 4))
            if request.stream:
                streams[request.recipient].append(asdict(request.stream))
    stream_details = {"waits": dict(waits), "streams": dict(streams)} if streams else {}
    return Event(timestamp, BASELINE_EVENT, "", {"latencies": dict(latencies), **stream_details})


def write_history(path: Path, events: Iterable[Event]) -> None:
    """Write a history as JSON Lines, oldest event first."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("w", encoding="utf-8") as file:
        for index, event in enumerate(sorted(events, key=lambda event: event.at)):
            record = {**event.details, "monotonic": event.at, "event": event.name, "node": event.node}
            file.write(json.dumps(record if index else {**record, **FORMAT_VERSION_ENTRY}) + "\n")


def read_history(path: Path) -> History:
    """Read a history file.

    Raises ValueError if the file records no workload, or if it was written in the format of a newer release.
    """
    events = read_events(path).events
    if format_error := next(filter(None, (describe_unsupported_format(event.details) for event in events)), ""):
        raise ValueError(f"{path}: {format_error}; {UPGRADE_ADVICE}")
    history = build_history(events)
    if not history.start_times:
        raise ValueError(f"{path} is not a workload history: it records no workload start")
    return history


def build_history(events: Sequence[Event]) -> History:
    """Build a history from events, which must be sorted by time."""
    end_event_by_request_id = {event.details["request"]: event for event in events if event.name in set(RequestOutcome)}
    executions_by_request_id = _collect_executions(events)
    last_event_time = events[-1].at if events else 0.0
    cpus_by_node: dict[str, float] = next((event.details["cpus"] for event in events if event.name == "cluster"), {})
    start_event_by_request_id = {event.details["request"]: event for event in events if event.name == "asked"}
    unmatched_end_events = [
        end_event
        for request_id, end_event in end_event_by_request_id.items()
        if request_id not in start_event_by_request_id
    ]
    start_events = sorted([*start_event_by_request_id.values(), *unmatched_end_events], key=lambda event: event.at)
    last_time_by_event_name = {event.name: event.at for event in events}
    requests = tuple(
        _build_request(
            start_event,
            end_event_by_request_id.get(start_event.details["request"]),
            executions_by_request_id,
            last_event_time,
        )
        for start_event in start_events
    )
    details_by_event_name = {event.name: event.details for event in events}
    final_check = details_by_event_name.get(FINAL_CHECK_EVENT)
    baseline = details_by_event_name.get(BASELINE_EVENT, {})
    history = History(
        requests,
        _collect_actor_lifetimes(events),
        tuple(_build_fault(event) for event in events if event.name == "fault"),
        start_times={event.details["work"]: event.at for event in events if event.name == "begun"},
        end_times={event.details["work"]: event.at for event in events if event.name == "over"},
        cpus_by_node=cpus_by_node,
        driver_output=str(details_by_event_name.get("driver ended", {}).get("said", "")),
        reproducing_test_row="    ".join(next((event.details["cells"] for event in events if event.name == "row"), ())),
        promise_phrases=next((tuple(event.details["promises"]) for event in events if event.name == "should"), ()),
        node_activity_times=tuple((event.node, event.at) for event in events if event.name == NODE_ACTIVITY_EVENT),
        http_workload_names=frozenset(
            event.details["work"] for event in events if event.name == "begun" and event.details.get("is_service")
        ),
        replicas_restored_at=math.inf
        if REPLICAS_MISSING_EVENT in last_time_by_event_name
        else last_time_by_event_name.get(REPLICAS_RESTORED_EVENT),
        warm_up_end_time=last_time_by_event_name.get(WARM_UP_ENDED_EVENT),
        test_start_time=last_time_by_event_name.get(TEST_BEGAN_EVENT),
        writes=_collect_writes(requests, events),
        failed_check_messages=tuple(event.details["message"] for event in events if event.name == CHECK_FAILED_EVENT),
        upgrade_start_time=last_time_by_event_name.get(UPGRADE_BEGAN_EVENT, math.inf),
        upgrade_end_time=last_time_by_event_name.get(UPGRADE_ENDED_EVENT, math.inf),
        baseline_latencies=baseline.get("latencies", {}),
        baseline_waits=baseline.get("waits", {}),
        baseline_streams={
            recipient: [StreamRecord(**stream) for stream in streams]
            for recipient, streams in baseline.get("streams", {}).items()
        },
        final_check=FinalCheck(**final_check["result"]) if final_check else None,
        short_row_end_time=last_time_by_event_name.get(RECOVERY_SHOWN_EVENT),
        keeps_writes_in_replicas=WRITES_IN_REPLICAS_EVENT in last_time_by_event_name,
        idle_target_message=details_by_event_name.get(TARGET_IDLE_EVENT, {}).get("message", ""),
        fault_that_kept_unsynced_writes=details_by_event_name.get(UNSYNCED_WRITES_KEPT_EVENT, {}).get("fault", ""),
    )
    return _mark_unfinished_streams(history)


def _build_fault(event: Event) -> Fault:
    kind, targets, effective = event.details["kind"], tuple(event.details["targets"]), event.details.get("effective")
    return Fault("", kind, targets, event.at, effective=effective, healed=event.details["healed"])


def _mark_unfinished_streams(history: History) -> History:
    """Turn each stream that lacks a final event of the baseline into a wrong answer.

    An upgrade may change the final events. From its start on, those of the upgraded service are right too.
    """
    marked: dict[str, Request] = {}
    for recipient, baseline in history.baseline_streams.items():
        streams = [
            (request, request.stream)
            for request in history.requests
            if request.stream and request.recipient == recipient and request.outcome is RequestOutcome.ANSWERED
        ]
        usual = find_usual_endings(baseline)
        upgraded = find_usual_endings(stream for one, stream in streams if one.sent_at > history.upgrade_end_time)
        for request, stream in streams:
            is_upgraded = (
                upgraded and request.ended_at >= history.upgrade_start_time and {*upgraded} <= {*stream.endings}
            )
            if (missing := [ending for ending in usual if ending not in stream.endings]) and not is_upgraded:
                marked[request.id] = replace(
                    request,
                    expected_answer=f"a stream that ends with {' and '.join(missing)}",
                    answer=f"a stream that stopped after {stream.event_count} events",
                    upgrade_expected_and_actual=(),
                )
    return replace(history, requests=tuple(marked.get(request.id, request) for request in history.requests))


def _collect_writes(requests: Sequence[Request], events: Iterable[Event]) -> tuple[WriteRecord, ...]:
    """Return the writes that were read back. Of several reads of a write, the worst one counts."""
    request_by_id = {request.id: request for request in requests}
    reads: dict[str, list[WriteRecord]] = defaultdict(list)
    for event in events:
        if event.name == READ_BACK_EVENT and (request := request_by_id.get(event.details["request"])):
            defaults = {"error": "", "blind_spot": "", "new_replicas": False, "loss_doubt": "", "duplicate_doubt": ""}
            details = {**defaults, **event.details}
            reads[request.id].append(WriteRecord(request, *(details[key] for key in ("unique", "copies", *defaults))))

    def rank_by_gravity(write: WriteRecord) -> tuple[bool, bool, int, bool]:
        is_lost = write.is_acknowledged and write.copy_count == 0
        return is_lost, write.copy_count is None, write.copy_count or 0, write.was_read_by_new_replicas != is_lost

    return tuple(
        replace(
            max(own_reads, key=rank_by_gravity),
            loss_doubt=max(read.loss_doubt for read in own_reads),
            duplicate_doubt=max(read.duplicate_doubt for read in own_reads),
        )
        for request in requests
        if (own_reads := reads.get(request.id))
    )


def _build_request(
    start_event: Event,
    end_event: Event | None,
    executions_by_request_id: dict[str, list[Execution]],
    last_event_time: float,
) -> Request:
    """Build a request from the events that logged its start and its end.

    If no start was logged for the request, pass its end event as both ``start_event`` and ``end_event``.
    """
    start_details, end_details = start_event.details, end_event.details if end_event else {}
    return Request(
        start_details["request"],
        start_details["work"],
        start_details.get("key", ""),
        start_event.at - start_details.get("seconds", 0.0),
        end_details.get("expects", start_details.get("expects")),
        start_details.get("again", True),
        RequestOutcome(end_event.name) if end_event else RequestOutcome.UNANSWERED,
        end_event.at if end_event else last_event_time,
        end_details.get("answer"),
        end_details.get("error", ""),
        end_details.get("said", ""),
        end_details.get("by_ray", False),
        tuple(executions_by_request_id[start_details["request"]]),
        tuple(end_details.get("upgraded", ())),
        start_details.get("write", False),
        end_details.get("declined", False),
        StreamRecord(**end_details["stream"]) if "stream" in end_details else None,
    )


def _collect_executions(events: Iterable[Event]) -> dict[str, list[Execution]]:
    executions_by_request_id: dict[str, list[Execution]] = defaultdict(list)
    end_times = {event.details["execution"]: event.at for event in events if event.name == "execution ended"}
    for event in events:
        if event.name == "execution began":
            end_time = end_times.get(event.details["execution"])
            executions_by_request_id[event.details["request"]].append(
                Execution(event.node, event.at, end_time, event.details["cpus"])
            )
    return executions_by_request_id


def _collect_actor_lifetimes(events: Iterable[Event]) -> tuple[ActorLifetime, ...]:
    lifetimes: dict[str, ActorLifetime] = {}
    for event in events:
        if event.name == "alive":
            actor_instance_id = event.details["incarnation"]
            first_heartbeat_time = (
                lifetimes[actor_instance_id].first_heartbeat_at if actor_instance_id in lifetimes else event.at
            )
            lifetimes[actor_instance_id] = ActorLifetime(
                event.details["key"], actor_instance_id, event.node, first_heartbeat_time, event.at
            )
    return tuple(lifetimes.values())
