"""Check that a service answers correctly again at the end of a row."""

from __future__ import annotations

from collections.abc import Iterator

from sage_apps.judge.checks import Violation
from sage_apps.judge.history import History, Request, RequestOutcome
from sage_harness.waiting import scale_seconds

ANSWER_AGAIN_PHRASE = "answer again"
RECOVERED_TRAFFIC_SECONDS = 3.0
"""How long a service must answer its traffic to count as recovered."""
MAX_FAILED_FRACTION_AFTER_RECOVERY = 0.1


def has_too_many_failures(failed_count: int, request_count: int) -> bool:
    """Return whether these failures show a broken part, such as one replica. A single failure may be chance."""
    return failed_count > max(1, MAX_FAILED_FRACTION_AFTER_RECOVERY * request_count)


def find_lasting_failures(history: History) -> Iterator[Violation]:
    """Check the requests that were sent after the traffic had ended, and the last seconds of that traffic.

    Timeouts in the traffic are left to the later requests, because a backlog explains them and ends with the traffic.
    """
    final_check, requests = history.final_check, _list_last_requests(history)
    if final_check and final_check.problem:
        yield Violation(
            f"afterwards, the service still answered {final_check.problem}",
            is_time_limit_violation=final_check.has_timed_out,
        )
        return
    failed = [
        request
        for request in requests
        if request.outcome is not RequestOutcome.ANSWERED and not (final_check and request.has_timed_out)
    ]
    is_silent = not final_check and len(failed) == len(requests) and len(requests) < len(history.requests)
    if failed and (is_silent or (history.was_disturbed and has_too_many_failures(len(failed), len(requests)))):
        cause = f"{failed[-1].error_type or 'no answer'} {failed[-1].error_message}".strip()
        yield Violation(f"afterwards, {len(failed)} of the last {len(requests)} requests still failed: {cause}")


def describe_recovery(history: History) -> str:
    """Describe the answers that show a service's recovery."""
    if not (final_check := history.final_check):
        requests = _list_last_requests(history)
        answered_count = sum(request.outcome is RequestOutcome.ANSWERED for request in requests)
        return f"{answered_count} of the last {len(requests)} requests answered"
    text = f"{final_check.answered} of {final_check.asked} requests answered afterwards"
    if final_check.data_rows:
        text += f", with {final_check.sent_data_rows} of {final_check.data_rows} data rows"
    return text


def _list_last_requests(history: History) -> list[Request]:
    last_sent_at = max((request.sent_at for request in history.requests), default=0.0)
    healed_at = max((fault.healed or fault.injected for fault in history.faults), default=0.0)
    start_time = max(last_sent_at - scale_seconds(RECOVERED_TRAFFIC_SECONDS), healed_at)
    return [request for request in history.requests if request.sent_at >= start_time]
