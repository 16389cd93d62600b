"""Build the summary message for a service that passed a fault test."""

from __future__ import annotations

import math
from collections.abc import Sequence

from SageLibrary.application.services.request_mix import RequestMix
from SageLibrary.work import writes
from SageLibrary.work.history import History, RequestOutcome
from SageLibrary.work.judge import WorkloadEvaluation


def summarize_service_test(request_mix: RequestMix, evaluations: Sequence[WorkloadEvaluation]) -> str:
    """Return a one-line summary of the requests, writes and upgrade in a service test.

    ``evaluations`` holds one result for each fault injection.
    """
    all_stats = [stats for evaluation in evaluations for stats in evaluation.workload_stats]
    template_probes = [template.unfilled_probe for template in request_mix.templates]
    expected_statuses_text = " or ".join(sorted({str(probe.expected_status) for probe in template_probes}))
    outcome = (
        "answered correctly"
        if any(probe.expected_text for probe in template_probes)
        else f"got status {expected_statuses_text}"
    )
    answered_counts_text = " and ".join(f"{stats.answered} of {stats.asked}" for stats in all_stats)
    parts = [f"{answered_counts_text} requests {outcome}, longest gap {max(stats.stall for stats in all_stats):.1f} s"]
    last_history = evaluations[-1].history
    if not last_history.faults:
        parts.append(_format_latency_percentiles(last_history))
    if all_writes := [write for evaluation in evaluations for write in evaluation.history.writes]:
        parts.append(writes.summarize_writes(all_writes))
    if math.isfinite(last_history.upgrade_end_time):
        parts.append(f"upgraded in {last_history.upgrade_end_time - last_history.upgrade_start_time:.1f} s")
        if all(probe.expected_text == probe.expected_text_after_upgrade for probe in template_probes):
            parts.append("no request tells the versions apart")
    return "; ".join(parts)


def _format_latency_percentiles(history: History) -> str:
    latencies = sorted(
        request.ended_at - request.sent_at for request in history.requests if request.outcome is RequestOutcome.ANSWERED
    )
    return ", ".join(
        f"p{percentile} {latencies[math.ceil(len(latencies) * percentile / 100) - 1] * 1000:.0f} ms"
        for percentile in (50, 99)
    )
