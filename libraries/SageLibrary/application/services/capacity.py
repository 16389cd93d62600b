"""Detect when a service's request rate overloads the lab, either in normal operation or while recovering."""

from __future__ import annotations

from itertools import pairwise
from statistics import median

from sage_results.recording.advice import append_advice
from SageLibrary.waiting import scale_seconds
from SageLibrary.work.history import History, RequestOutcome
from SageLibrary.work.judge import WorkloadEvaluation
from SageLibrary.work.promise import Promise

MAX_LATENCY_GROWTH_PER_SECOND = 0.1
"""The maximum latency increase per second of traffic. Faster growth means that the service cannot keep up."""
MAX_FAILED_REQUEST_FRACTION = 0.02
QUEUE_DETECTION_MARGIN_SECONDS = 2.0
"""The margin for deciding that a request was queued.

A request counts as queued if its delay exceeds twice the longest gap between answers plus this margin.
"""
CONGESTION_THRESHOLD_FRACTION = 0.1


def describe_overload(history: History, rate: float) -> str:
    """Return a message that suggests a lower ``rate`` if the service was overloaded, or else an empty string."""
    requests = sorted(history.requests, key=lambda request: request.sent_at)
    failed_requests = [request for request in requests if request.outcome is not RequestOutcome.ANSWERED]
    requests_per_window = max(len(requests) // 3, 1)
    early_latency, late_latency = (
        median(request.ended_at - request.sent_at for request in window_requests)
        for window_requests in (requests[:requests_per_window], requests[-requests_per_window:])
    )
    seconds_between_windows = requests[-requests_per_window].sent_at - requests[0].sent_at
    if len(failed_requests) > MAX_FAILED_REQUEST_FRACTION * len(requests):
        symptom = (
            f"{len(failed_requests)} of {len(requests)} failed with {failed_requests[0].error_type or 'no answer'}"
        )
    elif late_latency - early_latency > MAX_LATENCY_GROWTH_PER_SECOND * seconds_between_windows:
        symptom = f"the latency grew from {early_latency:.1f} s to {late_latency:.1f} s"
    else:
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


def describe_congestion(evaluation: WorkloadEvaluation, rate: float) -> str:
    """Return advice if a service test failed only because requests queued up, or else an empty string.

    A congested service still answers, but late and in bursts. All lab nodes share the host's CPUs, so a restarting node
    slows down the healthy ones. Congestion in a lab therefore does not imply congestion on a real cluster.

    If the test sets a latency limit, or if the service stays slow without traffic, late answers are real failures, and
    an empty string is returned.
    """
    requests, final_check = evaluation.history.requests, evaluation.history.final_check
    latencies = [
        request.ended_at - request.sent_at for request in requests if request.outcome is RequestOutcome.ANSWERED
    ]
    answer_times = sorted(request.ended_at for request in requests if request.outcome is RequestOutcome.ANSWERED)
    longest_gap = max((later - earlier for earlier, later in pairwise(answer_times)), default=0.0)
    max_normal_latency = min(latencies, default=0.0) + 2 * longest_gap + QUEUE_DETECTION_MARGIN_SECONDS
    queued_count = sum(latency > max_normal_latency for latency in latencies)
    timeout_count = sum(request.has_timed_out for request in requests)
    has_only_timing_violations = evaluation.violations and all(
        violation.is_time_limit_violation for violation in evaluation.violations
    )
    has_latency_limit = any(Promise.parse(text).max_latency is not None for text in evaluation.history.promise_phrases)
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
