"""Invariants that every workload's history must satisfy, under any fault.

The checks read only the requests' own fields, so they apply to any workload that fills those in.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import pairwise

from SageLibrary.work.history import End, Execution, History, Request

MAX_LISTED = 8
"""Maximum number of requests in a message."""


@dataclass(frozen=True)
class Violation:
    """A broken promise, with the requests that show it. ``is_late`` means that only a time limit was missed."""

    message: str
    requests: tuple[Request, ...] = ()
    is_late: bool = False


Check = Callable[[History], Iterator[Violation]]


def ended_early(history: History) -> Iterator[Violation]:
    """Check that no workload ended before it was told to stop."""
    for work in history.begun:
        if work not in history.over:
            yield Violation(f"{work} ended before its order: {history.output.strip() or 'its driver wrote nothing'}")


def wrong_answers(history: History) -> Iterator[Violation]:
    """Check every answer. During an upgrade, the answers of both versions are correct."""
    for one in history.requests:
        accepted, when = [(one.expects, one.answer)], ""
        if one.upgraded and one.ended >= history.upgrade_began:
            accepted.append((one.upgraded[0], one.upgraded[1]))
            if one.asked > history.upgrade_ended:
                accepted, when = accepted[1:], " after the upgrade"
        if one.end is End.ANSWERED and all(expects is not None and answer != expects for expects, answer in accepted):
            right = " or ".join(f"'{expects}'" for expects, _ in accepted)
            yield Violation(f"{one.id} was answered '{accepted[0][1]}'{when}, should be {right}", (one,))


def failed_checks(history: History) -> Iterator[Violation]:
    """Report the additional checks that failed, such as a user's command."""
    return map(Violation, history.failed_checks)


def executed_twice(history: History) -> Iterator[Violation]:
    """Check that requests without retries ran at most once."""
    for one in history.requests:
        if not one.again and len(one.executions) > 1:
            yield Violation(f"{one.id} was executed {len(one.executions)} times, should be once at most", (one,))


def is_count(request: Request) -> bool:
    """Whether a request was answered by an `executions.Counter`."""
    answer = request.answer
    has_its_keys = isinstance(answer, dict) and isinstance(answer.get("incarnation"), str)
    return request.end is End.ANSWERED and has_its_keys and isinstance(answer.get("count"), int)


def lost_increments(history: History) -> Iterator[Violation]:
    """Check that no counter process returned a value twice, which would mean a lost increment."""
    seen: dict[tuple[str, int], Request] = {}
    for one in history.requests:
        if is_count(one):
            place = one.answer["incarnation"], one.answer["count"]
            if place in seen:
                message = (
                    f"{one.key} answered {one.answer['count']} to {seen[place].id} and to {one.id}, should count on"
                )
                yield Violation(message, (seen[place], one))
            seen[place] = one


def duplicate_actors(history: History) -> Iterator[Violation]:
    """Check that no actor ran in two processes at the same time."""
    by_key = defaultdict(list)
    for life in history.lives:
        by_key[life.key].append(life)
    for key, lives in by_key.items():
        for one, next_one in pairwise(sorted(lives, key=lambda life: life.first)):
            if (together := one.last - next_one.first) > 0:
                near = (o for o in history.requests if o.key == key and next_one.first <= o.ended <= one.last + 1)
                yield Violation(
                    f"{key} lived twice for {together:.1f} s, on {one.node} and on {next_one.node}", tuple(near)
                )


def over_committed(history: History) -> Iterator[Violation]:
    """Check that the concurrent tasks on a node never needed more CPUs than it has."""
    on_node: dict[str, list[tuple[Execution, Request]]] = defaultdict(list)
    for one in history.requests:
        for execution in one.executions:
            if execution.ended is not None and execution.cpus:
                on_node[execution.node].append((execution, one))
    for node, those in on_node.items():
        running: list[tuple[Execution, Request]] = []
        for execution, request in sorted(those, key=lambda pair: pair[0].began):
            running = [(e, o) for e, o in running if (e.ended or 0) > execution.began] + [(execution, request)]
            taken = sum(e.cpus for e, _ in running)
            if taken > history.cpus.get(node, taken) + 1e-6:
                yield Violation(
                    f"{node} ran work for {taken:g} CPUs at a time, should be {history.cpus[node]:g} at most",
                    tuple(o for _, o in running),
                )


def replicas_missing(history: History) -> Iterator[Violation]:
    """Check that a service got all of its replicas back."""
    if history.replicas_returned == math.inf:
        yield Violation(f"the replicas did not return in time: {history.output}", is_late=True)


CHECKS: tuple[Check, ...] = (
    ended_early,
    failed_checks,
    wrong_answers,
    executed_twice,
    lost_increments,
    duplicate_actors,
    over_committed,
    replicas_missing,
)


def evidence(broken: Violation, history: History) -> str:
    """List the requests that show a violation, in order, with the faults that were active."""
    if not broken.requests:
        return broken.message
    begin = min(one.asked for one in broken.requests)
    end = max(one.ended for one in broken.requests)
    lines = [
        (fault.injected, f"{fault.kind} on {', '.join(fault.targets)}")
        for fault in history.faults
        if fault.injected <= end and (fault.healed is None or fault.healed >= begin)
    ]
    for one in broken.requests[:MAX_LISTED]:
        lines.append((one.asked, f"{one.id} asked{f' of {one.key}' if one.key else ''}"))
        lines += [(execution.began, f"{one.id} executed on {execution.node}") for execution in one.executions]
        lines.append((one.ended, f"{one.id} {one.end}{f' by {one.error}' if one.error else ''}"))
    more = len(broken.requests) - MAX_LISTED
    shown = [f"  {at - history.zero:7.2f} s  {line}" for at, line in sorted(lines)]
    return "\n".join([broken.message, *shown, *([f"  and {more} requests more"] if more > 0 else [])])
