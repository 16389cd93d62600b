"""Measure the time to the first token and the gaps of streamed answers, and check their limits."""

from __future__ import annotations

from collections.abc import Iterator

from sage_apps.judge.checks import Violation
from sage_apps.judge.history import History, Request, RequestOutcome

FIRST_TOKEN_PHRASE, TOKEN_GAP_PHRASE = "first token within", "token gap at most"
FIGURE_NAME_BY_PHRASE = {FIRST_TOKEN_PHRASE: "slowest first token", TOKEN_GAP_PHRASE: "longest token gap"}


def measure_streams(history: History, phrase: str) -> list[tuple[float, Request]]:
    """Return the seconds that a promise limits, for each stream. A failed one counts for as long as it waited."""
    if phrase == TOKEN_GAP_PHRASE:
        return [(request.stream.longest_gap, request) for request in history.requests if request.stream]
    recipients = {request.recipient for request in history.requests if request.stream}
    return [
        (request.wait_seconds, request)
        for request in history.requests
        if request.stream or (request.recipient in recipients and request.outcome is not RequestOutcome.ANSWERED)
    ]


def describe_streams(history: History, phrase: str) -> str:
    """Describe the worst of the times that a promise limits."""
    times = [seconds for seconds, _ in measure_streams(history, phrase)]
    return f"the {FIGURE_NAME_BY_PHRASE[phrase]} of {len(times)} streams took {max(times, default=0):.3f} s"


def find_late_tokens(history: History, phrase: str, limit_seconds: float) -> Iterator[Violation]:
    """Check every stream against the limit of a promise. The worst one comes first."""
    token = "first" if phrase == FIRST_TOKEN_PHRASE else "next"
    for seconds, request in sorted(measure_streams(history, phrase), key=lambda pair: -pair[0]):
        if seconds > limit_seconds:
            yield Violation(
                f"{request.id} waited {seconds:.3f} s for its {token} token, should be {limit_seconds:g} s at most",
                (request,),
                is_time_limit_violation=True,
            )
