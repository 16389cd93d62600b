"""Tell the answers that a fault has cut from the requests that a service has refused.

A row may go on after the recovery. That may make up for cut answers, but not for an outage.
"""

from __future__ import annotations

import math
from dataclasses import replace

from sage_apps.judge.history import History, Request, RequestOutcome
from sage_apps.judge.stalls import JITTER_SECONDS
from sage_harness.waiting import scale_seconds


def had_begun(request: Request) -> bool:
    """Return whether a request failed after the service had begun to work on it."""
    is_long = request.ended_at - request.sent_at > scale_seconds(JITTER_SECONDS)
    return request.outcome is RequestOutcome.FAILED and (is_long or bool(request.stream and request.stream.event_count))


def was_cut(request: Request, history: History) -> bool:
    """Return whether a request failed only because its answer was still open when its replica ended."""
    if request.outcome is not RequestOutcome.FAILED:
        return False
    if request.stream and request.stream.event_count:
        return True
    if any(request.sent_at < fault.injected <= request.ended_at for fault in history.faults):
        return True
    # An eviction or an upgrade ends replicas at some time after its start.
    end_times = [*(fault.effective or fault.injected for fault in history.faults), history.upgrade_end_time]
    return had_begun(request) and any(request.sent_at < end < math.inf for end in end_times)


def shorten_row(history: History) -> History | None:
    """Return the row up to its recovery, without cuts, as instant answers give it. None if no traffic was added."""
    if (end_time := history.short_row_end_time) is None:
        return None
    requests = (
        replace(request, outcome=RequestOutcome.ANSWERED) if was_cut(request, history) else request
        for request in history.requests
        if request.sent_at <= end_time
    )
    return replace(history, requests=tuple(requests))
