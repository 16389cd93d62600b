"""Invariants that every workload's request history must satisfy under any fault.

The checks use only the recorded fields of each request, so they work for any workload that records those fields.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import pairwise

from sage_apps.judge.history import Execution, History, Request, RequestOutcome
from sage_results.recording.recording import Fault

MAX_LISTED_REQUESTS = 8
"""The maximum number of requests to list in a failure message."""
MIN_ASSUMED_FAULT_SECONDS = 1.0
"""The minimum time for which a fault is assumed to affect a workload, even if the fault is instantaneous."""


@dataclass(frozen=True)
class Stall:
    """A period in which a workload waited longer than ``limit_seconds`` for an answer.

    The wait began at ``start_time`` on the monotonic clock.
    """

    start_time: float
    seconds: float
    limit_seconds: float


@dataclass(frozen=True)
class Violation:
    """A failed check, together with the requests that demonstrate the failure.

    ``is_time_limit_violation`` is true if the only problem is a missed time limit.
    """

    message: str
    requests: tuple[Request, ...] = ()
    is_time_limit_violation: bool = False
    stall: Stall | None = None
    advice: str = ""


InvariantCheck = Callable[[History], Iterator[Violation]]


def did_request_meet_fault(request: Request, fault: Fault) -> bool:
    fault_end_time = max(fault.healed or fault.injected, fault.injected + MIN_ASSUMED_FAULT_SECONDS)
    return request.sent_at <= fault_end_time and request.ended_at >= fault.injected


def find_early_exits(history: History) -> Iterator[Violation]:
    """Check that no workload ended before it was told to stop."""
    for workload_name in history.start_times:
        if workload_name not in history.end_times:
            yield Violation(
                f"{workload_name} ended before it was asked to stop: "
                f"{history.driver_output.strip() or 'its driver wrote nothing'}"
            )


def find_wrong_answers(history: History) -> Iterator[Violation]:
    """Check that every answer matches its expected value.

    While a service is being upgraded, an answer may match either the old or the new version.
    """
    for request in history.requests:
        expected_actual_pairs, upgrade_note = [(request.expected_answer, request.answer)], ""
        if request.upgrade_expected_and_actual and request.ended_at >= history.upgrade_start_time:
            expected_actual_pairs.append(
                (request.upgrade_expected_and_actual[0], request.upgrade_expected_and_actual[1])
            )
            if request.sent_at > history.upgrade_end_time:
                expected_actual_pairs, upgrade_note = expected_actual_pairs[1:], " after the upgrade"
        if request.outcome is RequestOutcome.ANSWERED and all(
            expected is not None and answer != expected for expected, answer in expected_actual_pairs
        ):
            expected_answers_text = " or ".join(f"'{expected}'" for expected, _ in expected_actual_pairs)
            yield Violation(
                f"{request.id} was answered '{expected_actual_pairs[0][1]}'{upgrade_note}, "
                f"should be {expected_answers_text}",
                (request,),
            )


def find_reported_check_failures(history: History) -> Iterator[Violation]:
    """Return a violation for each "check failed" event, such as a failed upgrade or a user's failed check command."""
    return map(Violation, history.failed_check_messages)


def find_duplicate_executions(history: History) -> Iterator[Violation]:
    """Check that each non-retryable request ran at most once."""
    for request in history.requests:
        if not request.is_retryable and len(request.executions) > 1:
            yield Violation(
                f"{request.id} was executed {len(request.executions)} times, should be once at most", (request,)
            )


def is_answered_by_counter_actor(request: Request) -> bool:
    """Return whether a request was answered by an `executions.Counter` actor."""
    answer = request.answer
    has_actor_instance_id = isinstance(answer, dict) and isinstance(answer.get("incarnation"), str)
    return request.outcome is RequestOutcome.ANSWERED and has_actor_instance_id and isinstance(answer.get("count"), int)


def find_lost_increments(history: History) -> Iterator[Violation]:
    """Check that a counter actor never returned the same count twice from the same process.

    A repeated count means that an increment was lost.
    """
    request_by_answer: dict[tuple[str, int], Request] = {}
    for request in history.requests:
        if is_answered_by_counter_actor(request):
            answer_key = request.answer["incarnation"], request.answer["count"]
            if answer_key in request_by_answer:
                message = (
                    f"{request.recipient} answered {request.answer['count']} to "
                    f"{request_by_answer[answer_key].id} and to {request.id}, should never repeat a count"
                )
                yield Violation(message, (request_by_answer[answer_key], request))
            request_by_answer[answer_key] = request


def find_duplicate_actors(history: History) -> Iterator[Violation]:
    """Check that no actor ran in two processes at the same time."""
    lifetimes_by_actor = defaultdict(list)
    for lifetime in history.actor_lifetimes:
        lifetimes_by_actor[lifetime.actor_name].append(lifetime)
    for actor_name, lifetimes in lifetimes_by_actor.items():
        for earlier_lifetime, later_lifetime in pairwise(
            sorted(lifetimes, key=lambda lifetime: lifetime.first_heartbeat_at)
        ):
            if (overlap_seconds := earlier_lifetime.last_heartbeat_at - later_lifetime.first_heartbeat_at) > 0:
                affected_requests = (
                    request
                    for request in history.requests
                    if request.recipient == actor_name
                    and later_lifetime.first_heartbeat_at <= request.ended_at <= earlier_lifetime.last_heartbeat_at + 1
                )
                yield Violation(
                    f"{actor_name} ran in two processes for {overlap_seconds:.1f} s, "
                    f"on {earlier_lifetime.node} and on {later_lifetime.node}",
                    tuple(affected_requests),
                )


def find_cpu_overcommits(history: History) -> Iterator[Violation]:
    """Check that the concurrent tasks on a node never needed more CPUs than it has."""
    executions_by_node: dict[str, list[tuple[Execution, Request]]] = defaultdict(list)
    for recorded_request in history.requests:
        for execution in recorded_request.executions:
            if execution.ended_at is not None and execution.cpus:
                executions_by_node[execution.node].append((execution, recorded_request))
    for node, executions in executions_by_node.items():
        active_executions: list[tuple[Execution, Request]] = []
        for execution, request in sorted(executions, key=lambda pair: pair[0].started_at):
            active_executions = [
                (active_execution, active_request)
                for active_execution, active_request in active_executions
                if (active_execution.ended_at or 0) > execution.started_at
            ] + [(execution, request)]
            used_cpus = sum(active_execution.cpus for active_execution, _ in active_executions)
            if used_cpus > history.cpus_by_node.get(node, used_cpus) + 1e-6:
                yield Violation(
                    f"{node} ran work for {used_cpus:g} CPUs at a time, "
                    f"should be {history.cpus_by_node[node]:g} at most",
                    tuple(active_request for _, active_request in active_executions),
                )


def find_missing_replicas(history: History) -> Iterator[Violation]:
    """Check that all replicas of a Serve application were running again after the faults."""
    if history.replicas_restored_at == math.inf:
        yield Violation(f"the replicas did not return in time: {history.driver_output}", is_time_limit_violation=True)


CORRECTNESS_CHECKS: tuple[InvariantCheck, ...] = (
    find_wrong_answers,
    find_duplicate_executions,
    find_lost_increments,
    find_duplicate_actors,
    find_cpu_overcommits,
)
"""The checks of the promise ``be right``, which applies to every run."""


def format_violation(violation: Violation, history: History) -> str:
    """Format a violation, followed by a timeline of its requests and of the faults that overlapped them."""
    if not violation.requests:
        return violation.message
    start_time = min(request.sent_at for request in violation.requests)
    end_time = max(request.ended_at for request in violation.requests)
    timestamped_lines = [
        (fault.injected, f"{fault.kind} on {', '.join(fault.targets)}")
        for fault in history.faults
        if fault.injected <= end_time and (fault.healed is None or fault.healed >= start_time)
    ]
    for request in violation.requests[:MAX_LISTED_REQUESTS]:
        timestamped_lines.append(
            (request.sent_at, f"{request.id} asked{f' of {request.recipient}' if request.recipient else ''}")
        )
        timestamped_lines += [
            (execution.started_at, f"{request.id} executed on {execution.node}") for execution in request.executions
        ]
        timestamped_lines.append(
            (
                request.ended_at,
                f"{request.id} {request.outcome}{f' by {request.error_type}' if request.error_type else ''}",
            )
        )
    omitted_count = len(violation.requests) - MAX_LISTED_REQUESTS
    timeline = [
        f"  {timestamp - history.reference_time:7.2f} s  {line}" for timestamp, line in sorted(timestamped_lines)
    ]
    return "\n".join(
        [violation.message, *timeline, *([f"  and {omitted_count} requests more"] if omitted_count > 0 else [])]
    )
