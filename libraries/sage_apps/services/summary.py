"""The summary and the figures of a service under a fault."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import asdict

from sage_apps.judge import streams, writes
from sage_apps.judge.checks import find_wrong_answers
from sage_apps.judge.history import History
from sage_apps.judge.judge import WorkloadEvaluation
from sage_apps.judge.promise_results import format_promise_lines
from sage_apps.services.request_mix import RequestMix
from sage_results.recording.row_result import SECONDS, Figure, merge_promises
from sage_results.recording.work import WorkloadStatistics


def summarize_service_test(request_mix: RequestMix, evaluations: Sequence[WorkloadEvaluation]) -> str:
    """Return a line about the requests, writes and upgrade in a service test that passed.

    ``evaluations`` holds one result for each fault injection.
    """
    all_stats = [stats for evaluation in evaluations for stats in evaluation.workload_stats]
    template_probes = [template.unfilled_probe for template in request_mix.templates]
    expected_statuses_text = " or ".join(
        sorted({str(status) for probe in template_probes for status in probe.statuses})
    )
    outcome = (
        "answered correctly"
        if any(probe.expected_text for probe in template_probes)
        else f"got status {expected_statuses_text}"
    )
    answered_counts_text = " and ".join(f"{stats.answered} of {stats.asked}" for stats in all_stats)
    parts = [
        f"{answered_counts_text} requests {outcome}, longest stall {max(stats.stall for stats in all_stats):.1f} s"
    ]
    stream_figures = [figure for one in evaluations for figure in _list_stream_figures(one.history)]
    for name in dict.fromkeys(figure.name for figure in stream_figures):
        parts[0] += f", {name} {max(figure.value for figure in stream_figures if figure.name == name):.1f} s"
    if declined_count := sum(request.is_declined for one in evaluations for request in one.history.requests):
        parts.append(f"{declined_count} got an accepted error status")
    last_history = evaluations[-1].history
    if all_writes := [write for evaluation in evaluations for write in evaluation.history.writes]:
        parts.append(writes.summarize_writes(all_writes))
    if math.isfinite(last_history.upgrade_end_time):
        parts.append(f"upgraded in {last_history.upgrade_end_time - last_history.upgrade_start_time:.1f} s")
        if all(probe.expected_text == probe.expected_text_after_upgrade for probe in template_probes):
            parts.append("no request tells the versions apart")
    if unchecked := dict.fromkeys(text for evaluation in evaluations for text in evaluation.unchecked):
        parts.append(f"not checked: {', '.join(unchecked)}")
    return "; ".join(parts)


def format_promises_and_latency(evaluations: Sequence[WorkloadEvaluation]) -> str:
    """Return the lines that follow the summary in a test's message."""
    promises = merge_promises([result for evaluation in evaluations for result in evaluation.results])
    return format_promise_lines(promises) + "".join(one.format_latency() for one in evaluations)


def list_service_figures(stats: WorkloadStatistics, evaluation: WorkloadEvaluation) -> list[Figure]:
    """Return the counts and times of a service's traffic during one injection."""
    normal = asdict(stats.baseline_latency) if stats.baseline_latency else {}
    figures = [
        Figure("requests", stats.asked),
        Figure("answered", stats.answered),
        Figure("wrong", len(list(find_wrong_answers(evaluation.history)))),
        Figure("longest stall", stats.stall, SECONDS),
        *(
            Figure(f"{name} latency", seconds, SECONDS, normal.get(name))
            for name, seconds in (asdict(stats.latency) if stats.latency else {}).items()
        ),
        *_list_stream_figures(evaluation.history),
    ]
    if acknowledged := [write for write in evaluation.history.writes if write.is_acknowledged]:
        figures += [
            Figure("acknowledged writes", len(acknowledged)),
            Figure("writes read back", sum(bool(write.copy_count) for write in acknowledged)),
        ]
    return figures


def _list_stream_figures(history: History) -> list[Figure]:
    if not any(request.stream and request.stream.event_count for request in history.requests):
        return []
    baseline = [stream for records in history.baseline_streams.values() for stream in records]
    normal = {
        streams.FIRST_TOKEN_PHRASE: max((stream.first_token or 0.0 for stream in baseline), default=None),
        streams.TOKEN_GAP_PHRASE: max((stream.longest_gap for stream in baseline), default=None),
    }
    return [
        Figure(name, max(seconds for seconds, _ in times), SECONDS, normal[phrase])
        for phrase, name in streams.FIGURE_NAME_BY_PHRASE.items()
        if (times := streams.measure_streams(history, phrase))
    ]
