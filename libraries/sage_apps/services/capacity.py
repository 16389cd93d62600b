"""Detect when a service's request rate overloads the lab, either in normal operation or while recovering."""

from __future__ import annotations

import math
from bisect import bisect_left, bisect_right, insort
from collections.abc import Sequence
from itertools import pairwise
from statistics import fmean, median

from sage_apps.judge.cut_answers import had_begun, shorten_row
from sage_apps.judge.history import History, Request, RequestOutcome
from sage_apps.judge.judge import WorkloadEvaluation
from sage_apps.judge.promise import Promise
from sage_apps.judge.stalls import find_usual_maximum, find_usual_times
from sage_harness.waiting import scale_seconds
from sage_results.recording.advice import append_advice

MAX_LATENCY_GROWTH_PER_SECOND = 0.1
"""The maximum latency increase per second of traffic. Faster growth means that the service cannot keep up."""
MAX_FAILED_REQUEST_FRACTION = 0.02
QUEUE_DETECTION_MARGIN_SECONDS = 2.0
"""The margin for deciding that a request was queued.

A request counts as queued if its delay exceeds twice the longest gap between answers plus this margin.
"""
CONGESTION_THRESHOLD_FRACTION = 0.1
MIN_TREND_SCORE = 2.75
"""The Mann-Kendall score of a real trend. Six rising latencies reach it, and 0.3 % of random series."""
LONG_ANSWER_SECONDS = 2.0
LONG_BASELINE_REQUESTS, MAX_BASELINE_SECONDS = 24, 60.0
MAX_TRAFFIC_SECONDS = 300.0


def choose_baseline_seconds(sample: History, rate: float) -> float:
    """Return how long a service with long answers must be measured, or 0 if the answers in ``sample`` are short.

    The load is full only when the first long answers end, and their range shows only in many of them.
    """
    latencies = [request.ended_at - request.sent_at for request in sample.requests]
    if find_usual_maximum(latencies) <= scale_seconds(LONG_ANSWER_SECONDS):
        return 0.0
    seconds = max(2 * max(latencies), scale_seconds(LONG_BASELINE_REQUESTS / rate))
    return min(seconds, scale_seconds(MAX_BASELINE_SECONDS))


def has_long_answers(baseline: History) -> bool:
    return _compute_mean_latency(baseline) > scale_seconds(LONG_ANSWER_SECONDS)


def _compute_mean_latency(history: History) -> float:
    return fmean(request.ended_at - request.sent_at for request in history.requests)


def needs_more_traffic(traffic: History, baseline: History, promises: Sequence[Promise], rate: float) -> bool:
    """Return whether ``answer at least`` is missed only because the row is short compared with its answers.

    A fault cuts the open answers, and the sooner a service recovers, the larger their share of its row. A row may go on
    until one full set of open answers fits into the added traffic, so that short and long answers are judged alike.
    """
    if has_long_answers(baseline) and not any(map(had_begun, traffic.requests)):
        return False
    mean_seconds = _compute_mean_latency(baseline)
    short_row_seconds = scale_seconds(len((shorten_row(traffic) or traffic).requests) / rate)
    for promise in promises:
        if promise.max_latency is None and 0 < (allowed_share := 1 - promise.percent / 100) < 1:
            requests = [request for request in traffic.requests if promise.request_name in {"", request.recipient}]
            failed_count = sum(request.outcome is RequestOutcome.FAILED for request in requests)
            if failed_count and len(requests) <= (needed_count := failed_count / allowed_share):
                needed_seconds = scale_seconds(len(traffic.requests) / rate) * needed_count / len(requests)
                max_seconds = short_row_seconds + mean_seconds / allowed_share
                if needed_seconds <= min(max_seconds, scale_seconds(MAX_TRAFFIC_SECONDS)):
                    return True
    return False


def describe_overload(history: History, rate: float) -> str:
    """Return a message that suggests a lower ``rate`` if the service was overloaded, or else an empty string."""
    requests = sorted(history.requests, key=lambda request: request.sent_at)
    failed_requests = [request for request in requests if request.outcome is not RequestOutcome.ANSWERED]
    if len(failed_requests) > MAX_FAILED_REQUEST_FRACTION * len(requests):
        symptom = (
            f"{len(failed_requests)} of {len(requests)} failed with {failed_requests[0].error_type or 'no answer'}"
        )
    else:
        latencies, waits = [one.ended_at - one.sent_at for one in requests], [one.wait_seconds for one in requests]
        symptom = _describe_growth("latency", requests, latencies) or _describe_growth(
            "time to the first token", requests, waits
        )
    if not symptom:
        return ""
    throughput = (
        scale_seconds(1)
        * (len(requests) - len(failed_requests))
        / (max(request.ended_at for request in requests) - requests[0].sent_at)
    )
    return append_advice(
        f"without any fault, the service cannot carry {_describe_rate(rate)} on this lab: {symptom}",
        f"leave room for a lost replica with rate={float(f'{max(min(throughput, rate) / 3, 0.1):.1g}'):g}",
    )


def _describe_growth(name: str, requests: Sequence[Request], seconds: Sequence[float]) -> str:
    """Describe the growth of the requests' ``seconds``, if it is steep and their variation does not explain it."""
    window = max(len(requests) // 3, 1)
    early, late = median(seconds[:window]), median(seconds[-window:])
    is_steep = late - early > MAX_LATENCY_GROWTH_PER_SECOND * (requests[-window].sent_at - requests[0].sent_at)
    return f"the {name} grew from {early:.1f} s to {late:.1f} s" if is_steep and _has_rising_trend(seconds) else ""


def _has_rising_trend(values: Sequence[float]) -> bool:
    """Apply the Mann-Kendall test, which compares the numbers of rising and falling pairs."""
    earlier: list[float] = []
    balance, count = 0, len(values)
    for value in values:
        balance += bisect_left(earlier, value) - (len(earlier) - bisect_right(earlier, value))
        insort(earlier, value)
    return balance > MIN_TREND_SCORE * math.sqrt(count * (count - 1) * (2 * count + 5) / 18)


def describe_congestion(evaluation: WorkloadEvaluation, rate: float) -> str:
    """Return advice if a service test failed only because requests queued up, or else an empty string.

    A congested service still answers, but late and in bursts. All lab nodes share the host's CPUs, so a restarting node
    slows down the healthy ones. Congestion in a lab therefore does not imply congestion on a real cluster.

    If the test sets a latency limit, or if the service stays slow without traffic, late answers are real failures, and
    an empty string is returned.
    """
    requests, final_check = evaluation.history.requests, evaluation.history.final_check
    answered = [request for request in requests if request.outcome is RequestOutcome.ANSWERED]
    latencies = [request.wait_seconds for request in answered]
    answer_times = sorted(request.responded_at for request in answered)
    usual_times = [find_usual_times(evaluation.history, name) for name in {one.recipient for one in answered}]
    usual_latency = max((usual.fastest + usual.spread for usual in usual_times), default=0.0)
    longest_gap = max((later - earlier for earlier, later in pairwise(answer_times)), default=0.0)
    max_normal_latency = usual_latency + 2 * longest_gap + QUEUE_DETECTION_MARGIN_SECONDS
    queued_count = sum(latency > max_normal_latency for latency in latencies)
    timeout_count = sum(request.has_timed_out for request in requests)
    has_only_timing_violations = evaluation.violations and all(
        violation.is_time_limit_violation for violation in evaluation.violations
    )
    promises = map(Promise.parse, evaluation.history.promise_phrases)
    has_latency_limit = any(promise.max_latency is not None or promise.token_limit for promise in promises)
    if (
        not has_only_timing_violations
        or has_latency_limit
        or (final_check and (final_check.problem or final_check.fastest_seconds > max_normal_latency))
        or queued_count < CONGESTION_THRESHOLD_FRACTION * len(requests)
    ):
        return ""
    return append_advice(
        f"the service kept answering, but the remaining replicas cannot carry {_describe_rate(rate)} on this lab: "
        f"{queued_count} of {len(requests)} queued for over {max_normal_latency:.0f} s, and {timeout_count} timed out",
        f"test the failover with rate={float(f'{rate / 4:.1g}'):g}, and check your real cluster's spare capacity",
    )


def _describe_rate(rate: float) -> str:
    """Format a request rate for a message, such as "10 requests a second".

    On a slow lab, the actual rate is ``rate`` divided by the lab's slowdown factor. The text then gives both the actual
    and the requested rate.
    """
    if (slowdown := scale_seconds(1)) == 1:
        return f"{rate:g} requests a second"
    return f"{round(rate / slowdown, 2):g} requests a second (rate={rate:g}, slowdown {slowdown:g})"
