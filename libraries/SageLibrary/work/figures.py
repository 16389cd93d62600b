"""A workload's statistics under faults: rates, the longest stall, and lost requests."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Sequence
from statistics import median

from sage_results.recording.work import WorkFigures
from SageLibrary.work.history import End, History, Request

RECOVERED_FRACTION = 0.9
"""The fraction of its earlier rate at which a workload counts as recovered."""


def measure(history: History, work: str) -> WorkFigures:
    requests = history.of(work)
    begin = history.begun[work]
    end = history.over.get(work) or max((one.ended for one in requests), default=begin)
    seconds = Counter(int(one.ended - begin) for one in requests if one.end is End.ANSWERED)
    # The medians leave out the time after the last whole second of requests; the chart has every answer.
    asking = max((one.asked for one in requests), default=begin) - begin
    rates = tuple(seconds[second] for second in range(int(asking)))
    injected = min((fault.injected for fault in history.faults), default=None)
    healed = max((fault.healed or end for fault in history.faults), default=None)
    ends = Counter(one.end for one in requests)
    stalled, stall = _stall(requests, _warm_up_end(history, work), end, is_service=work in history.services)
    before = during = after = back = None
    if injected is not None and healed is not None:
        hit = max(0, int(injected - begin))
        before = _median(rates[:hit])
        back = _recovery_seconds(rates, hit, before, injected - begin)
        well = max(int(healed - begin), hit + int(back or 0)) + 1
        during, after = _median(rates[hit:well]), _median(rates[well:])
    return WorkFigures(
        work,
        begin,
        end,
        tuple(seconds[second] for second in range(max(len(rates), max(seconds, default=-1) + 1))),
        len(requests),
        ends[End.ANSWERED],
        ends[End.FAILED],
        ends[End.UNANSWERED],
        sum(one.again and one.end is not End.ANSWERED for one in requests),
        stall,
        stalled,
        before,
        during,
        after,
        back,
        tuple(f"{fault.kind} on {', '.join(fault.targets)}" for fault in history.faults),
    )


def _warm_up_end(history: History, work: str) -> float:
    """The end of the warm-up: the later of the first answer and the declared end, but not after the first fault."""
    first = min((one.ended for one in history.of(work) if one.end is End.ANSWERED), default=None)
    if first is None:
        return history.begun[work]
    return min([max(first, history.warm or first), *(fault.injected for fault in history.faults)])


def _stall(requests: Sequence[Request], warm: float, end: float, *, is_service: bool) -> tuple[float, float]:
    """When the longest wait after the warm-up began, and how long it was.

    A request waits for its own answer. After a failure, and in a service, any answer with the same key ends the wait.
    """
    answers: dict[str, list[float]] = defaultdict(list)
    for one in sorted(requests, key=lambda one: one.ended):
        if one.end is End.ANSWERED:
            answers[one.key].append(one.ended)
    longest = end, 0.0
    for one in requests:
        until = one.ended
        if is_service or one.end is not End.ANSWERED:
            later = answers[one.key]
            place = bisect_left(later, one.asked)
            until = later[place] if place < len(later) else end
        since = max(one.asked, warm)
        longest = max(longest, (since, until - since), key=lambda wait: wait[1])
    return longest


def _recovery_seconds(rates: Sequence[int], hit: int, before: float | None, injected: float) -> float | None:
    """Seconds from the fault until the rate had recovered for good; None if it never did, or without a baseline."""
    if before is None:
        return None
    low = [second for second in range(hit, len(rates)) if rates[second] < RECOVERED_FRACTION * before]
    if not low:
        return 0.0
    return low[-1] + 1 - injected if low[-1] + 1 < len(rates) else None


def _median(rates: Sequence[int]) -> float | None:
    return median(rates) if rates else None
