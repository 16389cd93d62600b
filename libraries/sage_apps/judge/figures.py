"""A workload's statistics under faults: rates, the longest stall, and lost requests."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Sequence
from statistics import median

from sage_apps.judge.checks import find_wrong_answers
from sage_apps.judge.history import History, Request, RequestOutcome
from sage_apps.judge.stalls import find_longest_service_stall
from sage_results.recording.work import Latency, RequestInterval, WorkloadStatistics

RECOVERED_THROUGHPUT_FRACTION = 0.9
"""A workload counts as recovered once its throughput reaches this fraction of the throughput before the fault."""
MIN_INTERVAL_SECONDS, MAX_INTERVALS = 0.2, 150


def compute_workload_statistics(history: History, workload_name: str) -> WorkloadStatistics:
    requests = history.get_requests(workload_name)
    start_time = history.start_times[workload_name]
    end_time = history.end_times.get(workload_name) or max(
        (request.ended_at for request in requests), default=start_time
    )
    answer_counts_by_second = Counter(
        int(request.ended_at - start_time) for request in requests if request.outcome is RequestOutcome.ANSWERED
    )
    # The median rates cover only the whole seconds of the sending period. The chart shows every answer.
    sending_period_seconds = max((request.sent_at for request in requests), default=start_time) - start_time
    answers_per_second = tuple(answer_counts_by_second[second] for second in range(int(sending_period_seconds)))
    first_fault_injected_at = min((fault.injected for fault in history.faults), default=None)
    last_fault_healed_at = max((fault.healed or end_time for fault in history.faults), default=None)
    count_by_outcome = Counter(request.outcome for request in requests)
    warm_up_end = _find_warm_up_end(history, workload_name)
    stall_start, stall_seconds = (
        find_longest_service_stall(history, requests, warm_up_end, end_time)
        if workload_name in history.http_workload_names
        else _find_longest_stall(requests, warm_up_end, end_time)
    )
    answered = [request for request in requests if request.outcome is RequestOutcome.ANSWERED]
    baseline_latencies = [seconds for latencies in history.baseline_latencies.values() for seconds in latencies] or [
        request.ended_at - request.sent_at for request in answered if request.ended_at < (first_fault_injected_at or 0)
    ]
    rate_before_fault = rate_during_fault = rate_after_recovery = recovery_seconds = None
    if first_fault_injected_at is not None and last_fault_healed_at is not None:
        fault_second_index = max(0, int(first_fault_injected_at - start_time))
        rate_before_fault = _median_or_none(answers_per_second[:fault_second_index])
        recovery_seconds = _compute_recovery_seconds(
            answers_per_second, fault_second_index, rate_before_fault, first_fault_injected_at - start_time
        )
        recovered_second_index = (
            max(int(last_fault_healed_at - start_time), fault_second_index + int(recovery_seconds or 0)) + 1
        )
        rate_during_fault = _median_or_none(answers_per_second[fault_second_index:recovered_second_index])
        rate_after_recovery = _median_or_none(answers_per_second[recovered_second_index:])
    return WorkloadStatistics(
        workload_name,
        start_time,
        end_time,
        tuple(
            answer_counts_by_second[second]
            for second in range(max(len(answers_per_second), max(answer_counts_by_second, default=-1) + 1))
        ),
        len(requests),
        count_by_outcome[RequestOutcome.ANSWERED],
        count_by_outcome[RequestOutcome.FAILED],
        count_by_outcome[RequestOutcome.UNANSWERED],
        sum(request.is_retryable and request.outcome is not RequestOutcome.ANSWERED for request in requests),
        stall_seconds,
        stall_start,
        rate_before_fault,
        rate_during_fault,
        rate_after_recovery,
        recovery_seconds,
        tuple(f"{fault.kind} on {', '.join(fault.targets)}" for fault in history.faults),
        Latency.from_seconds(
            request.ended_at - request.sent_at for request in answered if request.ended_at >= warm_up_end
        ),
        Latency.from_seconds(baseline_latencies),
        _group_by_interval(history, requests) if requests and workload_name in history.http_workload_names else (),
    )


def _group_by_interval(history: History, requests: Sequence[Request]) -> tuple[RequestInterval, ...]:
    """Summarise requests by the time at which they were sent. Intervals without a request are left out."""
    start_time = min(request.sent_at for request in requests)
    seconds = max(MIN_INTERVAL_SECONDS, (max(request.sent_at for request in requests) - start_time) / MAX_INTERVALS)
    wrong_ids = {request.id for violation in find_wrong_answers(history) for request in violation.requests}
    groups: dict[int, list[Request]] = defaultdict(list)
    for request in requests:
        groups[int((request.sent_at - start_time) / seconds)].append(request)
    return tuple(
        RequestInterval(
            start_time + index * seconds,
            start_time + (index + 1) * seconds,
            len(group),
            sum(one.outcome is not RequestOutcome.ANSWERED or one.id in wrong_ids for one in group),
            max((one.ended_at - one.sent_at for one in group if one.outcome is RequestOutcome.ANSWERED), default=None),
        )
        for index, group in groups.items()
    )


def _find_warm_up_end(history: History, workload_name: str) -> float:
    """Return the time at which a workload finished warming up.

    The warm-up ends once the first answer has arrived and the recorded warm-up period is over. If a fault is injected
    before then, the warm-up ends at that fault. A service has answered before its traffic begins.
    """
    if workload_name in history.http_workload_names:
        return history.warm_up_end_time or history.start_times[workload_name]
    first_answer_time = min(
        (
            request.ended_at
            for request in history.get_requests(workload_name)
            if request.outcome is RequestOutcome.ANSWERED
        ),
        default=None,
    )
    if first_answer_time is None:
        return history.start_times[workload_name]
    return min(
        [
            max(first_answer_time, history.warm_up_end_time or first_answer_time),
            *(fault.injected for fault in history.faults),
        ]
    )


def _find_longest_stall(requests: Sequence[Request], warm_up_end: float, end_time: float) -> tuple[float, float]:
    """Return the start time and the duration of a workload's longest wait for an answer, ignoring the warm-up.

    A wait begins when a request is sent, and normally ends with that request's answer. If the request is never
    answered, the wait ends when its recipient, such as an actor, next answers another request.
    """
    answer_times_by_recipient: dict[str, list[float]] = defaultdict(list)
    for request in sorted(requests, key=lambda request: request.ended_at):
        if request.outcome is RequestOutcome.ANSWERED:
            answer_times_by_recipient[request.recipient].append(request.ended_at)
    longest_wait = end_time, 0.0
    for request in requests:
        wait_end = request.ended_at
        if request.outcome is not RequestOutcome.ANSWERED:
            answer_times = answer_times_by_recipient[request.recipient]
            next_answer_index = bisect_left(answer_times, request.sent_at)
            wait_end = answer_times[next_answer_index] if next_answer_index < len(answer_times) else end_time
        wait_start = max(request.sent_at, warm_up_end)
        longest_wait = max(longest_wait, (wait_start, wait_end - wait_start), key=lambda wait: wait[1])
    return longest_wait


def _compute_recovery_seconds(
    answers_per_second: Sequence[int], fault_second_index: int, baseline_rate: float | None, seconds_until_fault: float
) -> float | None:
    """Return the seconds from the start of the fault until the throughput recovered and stayed normal.

    Return None if it never recovered, or if the throughput before the fault is unknown.
    """
    if baseline_rate is None:
        return None
    slow_second_indexes = [
        second
        for second in range(fault_second_index, len(answers_per_second))
        if answers_per_second[second] < RECOVERED_THROUGHPUT_FRACTION * baseline_rate
    ]
    if not slow_second_indexes:
        return 0.0
    return (
        slow_second_indexes[-1] + 1 - seconds_until_fault
        if slow_second_indexes[-1] + 1 < len(answers_per_second)
        else None
    )


def _median_or_none(answers_per_second: Sequence[int]) -> float | None:
    return median(answers_per_second) if answers_per_second else None
