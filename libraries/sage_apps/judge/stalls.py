"""Find a service's stalls, and tell them from answers that are merely long."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

from sage_apps.judge.history import History, Request, RequestOutcome

JITTER_SECONDS = 1.0
"""Smaller differences between answers are noise, and are not taken for differences in length."""
MISSED_ANSWERS = 7
"""A silence is a stall once this many answers should have come. Chance explains one such silence in a thousand."""
MAX_SAMPLED_WAITS = 40


@dataclass(frozen=True)
class UsualTimes:
    """The seconds that one kind of request waits without faults, for its answer or its first token.

    A wait of up to ``spread`` more than the fastest is normal. ``gap`` is the longest gap within a stream.
    """

    waits: Sequence[float]
    fastest: float
    spread: float
    gap: float


def find_usual_maximum(values: Sequence[float]) -> float:
    """Return the 90th percentile, rounded down so that one outlier, such as a cold start, never counts."""
    return sorted(values)[int(0.9 * (len(values) - 1))] if values else 0.0


def find_usual_times(history: History, recipient: str) -> UsualTimes:
    """Return a recipient's times in the baseline. Without a baseline, estimate them from the history itself."""
    if waits := history.baseline_waits.get(recipient) or history.baseline_latencies.get(recipient):
        spread = find_usual_maximum(waits) - min(waits)
        gap = max((stream.longest_gap for stream in history.baseline_streams.get(recipient, ())), default=0.0)
    else:
        own = [one for one in history.requests if one.recipient == recipient and one.outcome is RequestOutcome.ANSWERED]
        waits = [request.wait_seconds for request in own]
        # A queue must not excuse itself. Only a difference in length makes an answer much faster than the one before.
        spread = 2 * find_usual_maximum([earlier - later for earlier, later in pairwise(waits)])
        gap = find_usual_maximum([request.stream.longest_gap for request in own if request.stream])
    # A small sample understates the range, so it is widened. Eight waits with a spread of 4 s give
    # 4 * (1 + 4 / 8) = 6 s: an answer is late only 6 s after the fastest one. Forty such waits give 4.4 s.
    spread = spread * (1 + 4 / len(waits)) if spread > JITTER_SECONDS else 0.0
    return UsualTimes(waits, min(waits, default=0.0), spread, gap)


def find_longest_service_stall(
    history: History, requests: Sequence[Request], warm_up_end: float, end_time: float
) -> tuple[float, float]:
    """Return the start time and the duration of a service's longest stall, ignoring the warm-up.

    A stall begins when a request's answer or token is due. It ends when this request or a later one of its kind is
    served. So one slow request is no stall, but a queue is.
    """
    stalls: list[tuple[float, float]] = []
    for recipient in {request.recipient for request in requests}:
        own_requests = [request for request in requests if request.recipient == recipient]
        usual, next_served_at = find_usual_times(history, recipient), end_time
        for request in reversed(own_requests):
            due_at, served_at = _find_overdue_period(request, usual)
            next_served_at = min(next_served_at, served_at)
            stalls.append((due_at, next_served_at))
        if usual.spread:
            stalls += _find_silences(own_requests, usual, end_time)
    periods = [(max(start, warm_up_end), end - max(start, warm_up_end)) for start, end in stalls]
    return max([(end_time, 0.0), *periods], key=lambda period: period[1])


def _find_overdue_period(request: Request, usual: UsualTimes) -> tuple[float, float]:
    """Return when a request was due and when it was served, as if its answer were of the shortest kind."""
    stream, due_at = request.stream, request.sent_at + usual.fastest
    served_at = max(request.responded_at - usual.spread, min(due_at, request.responded_at))
    has_begun_in_time = bool(stream and stream.event_count) and served_at <= due_at + JITTER_SECONDS
    is_answered = request.outcome is RequestOutcome.ANSWERED
    if stream and stream.longest_gap > 2 * usual.gap + JITTER_SECONDS:
        paused_at = request.sent_at + stream.gap_start
        due_at, served_at = paused_at + usual.gap if has_begun_in_time else due_at, paused_at + stream.longest_gap
    elif not is_answered and (has_begun_in_time or request.ended_at <= due_at + usual.spread):
        due_at = max(due_at, request.ended_at)  # nothing was late until it failed
    return due_at, served_at if is_answered else math.inf


def _find_silences(requests: Sequence[Request], usual: UsualTimes, end_time: float) -> Iterator[tuple[float, float]]:
    """Yield the periods without any answer in which many were expected.

    This finds a freeze that is shorter than a long answer, and that therefore leaves many requests within their time.
    """
    waits = sorted(usual.waits)[:: math.ceil(len(usual.waits) / MAX_SAMPLED_WAITS)]
    expected_times = sorted(request.sent_at + wait for request in requests for wait in waits)
    answer_times = sorted(request.responded_at for request in requests if request.outcome is RequestOutcome.ANSWERED)
    for start, end in pairwise([requests[0].sent_at, *answer_times, end_time]):
        index = bisect_right(expected_times, start) + MISSED_ANSWERS * len(waits)
        if index < len(expected_times):
            # After the last request, a silence only shows that some requests hang.
            yield expected_times[index], end if start < requests[-1].sent_at else start
