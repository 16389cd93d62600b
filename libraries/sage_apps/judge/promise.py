"""Promises are requirements, such as ``lose nothing``, that a workload must meet while faults are injected."""

from __future__ import annotations

import math
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from typing import Self

from sage_apps.judge import streams, writes
from sage_apps.judge.checks import (
    CORRECTNESS_CHECKS,
    Stall,
    Violation,
    find_missing_replicas,
    find_wrong_answers,
    is_answered_by_counter_actor,
)
from sage_apps.judge.history import History, Request, RequestOutcome
from sage_harness.vocabulary.choices import format_suggestion, normalise_name
from sage_harness.vocabulary.http_call import REQUEST_NAME_PATTERN
from sage_harness.vocabulary.times import parse_timedelta
from sage_harness.waiting import scale_seconds
from sage_results.recording.work import WorkloadStatistics

BE_RIGHT_PHRASE = "be right"
MAX_STALL_PHRASE = "stall at most"
MIN_ANSWERED_PERCENT_PHRASE = "answer at least"
MAX_LATENCY_PHRASE = "p99 at most"
MAX_ANSWER_TIME_PHRASE = "answers within"
REPLICA_RECOVERY_PHRASE = "replicas return within"
PERCENT_PATTERN = r"(100|\d\d?(?:\.\d+)?)"
HistoryCheck = Callable[[History], Iterable[Violation]]


def find_incorrect_results(history: History) -> Iterable[Violation]:
    """Check that no answer was wrong, and that nothing ran more often than it may."""
    return (violation for check in CORRECTNESS_CHECKS for violation in check(history))


def find_lost_requests(history: History) -> Iterable[Violation]:
    """Check that every retryable request was answered."""
    for request in history.requests:
        if request.is_retryable and request.outcome is not RequestOutcome.ANSWERED:
            yield Violation(
                f"{request.id} was lost: {request.error_type or 'no answer'} {request.error_message}".strip(),
                (request,),
                is_time_limit_violation=request.outcome is RequestOutcome.UNANSWERED,
            )


def find_hangs_and_non_ray_errors(history: History) -> Iterable[Violation]:
    """Check that every request either was answered or failed with an exception raised by Ray itself."""
    for request in history.requests:
        if request.outcome is RequestOutcome.UNANSWERED:
            yield Violation(
                f"{request.id} had no answer after {request.ended_at - request.sent_at:.0f} s, and no error",
                (request,),
                is_time_limit_violation=True,
            )
        elif request.outcome is RequestOutcome.FAILED and not request.is_ray_error:
            yield Violation(
                f"{request.id} failed by {request.error_type}, which is not a Ray error: {request.error_message}",
                (request,),
            )


CHECK_BY_PROMISE_PHRASE: dict[str, HistoryCheck] = {
    BE_RIGHT_PHRASE: find_incorrect_results,
    "lose nothing": find_lost_requests,
    "fail as documented": find_hangs_and_non_ray_errors,
    writes.LOSE_NO_WRITE_PHRASE: writes.find_lost_writes,
    writes.DUPLICATE_NO_WRITE_PHRASE: writes.find_duplicate_writes,
    writes.SHOW_NO_DUPLICATE_PHRASE: writes.find_duplicate_writes,
}


@dataclass(frozen=True)
class Promise:
    """A requirement that a workload must meet while faults are injected.

    Write it as ``be right``, ``lose nothing``, ``fail as documented``, ``stall at most 10 s``,
    ``answer at least 99 %``, ``p99 at most 500 ms`` (any percentile of the latency), ``replicas return within 60 s``,
    ``lose no write``, ``duplicate no write``, or ``show no duplicate``. For one named request of a service, write
    ``search answers within 200 ms`` or ``search: p99 at most 200 ms``.
    For streamed answers, write ``first token within 2 s`` or ``token gap at most 1 s``.
    """

    phrase: str
    max_stall_duration: timedelta | None = None
    percent: float = 0.0
    max_latency: timedelta | None = None
    """The maximum latency at the percentile given by ``percent``."""
    max_replica_recovery_time: timedelta | None = None
    request_name: str = ""
    """The only request that the requirement is about, if any."""
    token_limit: tuple[str, timedelta] | None = None
    """The phrase that names a time within each stream, and the limit of that time."""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a requirement such as ``stall at most 10 s``. Raises ValueError if the text is not recognised."""
        phrase = normalise_name(text)
        if match := re.fullmatch(rf"(?:({REQUEST_NAME_PATTERN}):? )?{MAX_ANSWER_TIME_PHRASE} (.+)", phrase):
            limit, name = _parse_latency(match[2]), match[1] or ""
            phrase = f"{name} {MAX_ANSWER_TIME_PHRASE} {limit.total_seconds():g} s".strip()
            return cls(phrase, percent=100, max_latency=limit, request_name=name)
        if match := re.fullmatch(rf"({REQUEST_NAME_PATTERN}): ?(\D.*)", phrase):
            promise, name = cls.parse(match[2]), match[1].strip()
            has_limit = promise.percent or promise.token_limit or promise.max_stall_duration is not None
            if not (has_limit or promise.phrase == "lose nothing"):
                raise ValueError(f"'{promise}' applies to the whole service; remove '{name}:'")
            return replace(promise, phrase=f"{name}: {promise}", request_name=name)
        return cls._parse_general(phrase, text)

    @classmethod
    def _parse_general(cls, phrase: str, text: str) -> Self:
        if phrase in CHECK_BY_PROMISE_PHRASE:
            return cls(phrase)
        if match := re.fullmatch(rf"{MAX_STALL_PHRASE} (.+)", phrase):
            return cls.from_max_stall(parse_timedelta(match[1]))
        if (match := re.fullmatch(rf"{MIN_ANSWERED_PERCENT_PHRASE} {PERCENT_PATTERN} ?%", phrase)) and float(match[1]):
            return cls(f"{MIN_ANSWERED_PERCENT_PHRASE} {float(match[1]):g} %", percent=float(match[1]))
        if (match := re.fullmatch(rf"p{PERCENT_PATTERN} at most (.+)", phrase)) and float(match[1]):
            percent, limit = float(match[1]), _parse_latency(match[2])
            phrase = f"p{percent:g} at most {limit.total_seconds():g} s"
            return cls(phrase, percent=percent, max_latency=limit)
        if match := re.fullmatch(rf"{REPLICA_RECOVERY_PHRASE} (.+)", phrase):
            limit = parse_timedelta(match[1])
            return cls(f"{REPLICA_RECOVERY_PHRASE} {limit.total_seconds():g} s", max_replica_recovery_time=limit)
        if match := re.fullmatch(rf"({streams.FIRST_TOKEN_PHRASE}|{streams.TOKEN_GAP_PHRASE}) (.+)", phrase):
            limit = _parse_latency(match[2])
            phrase = f"{match[1]} {limit.total_seconds():g} s"
            return cls(phrase, token_limit=(match[1], limit))
        example_phrases = [
            *CHECK_BY_PROMISE_PHRASE,
            f"{MAX_STALL_PHRASE} 10 s",
            f"{MIN_ANSWERED_PERCENT_PHRASE} 99.9 %",
            f"{MAX_LATENCY_PHRASE} 500 ms",
            f"{MAX_ANSWER_TIME_PHRASE} 2 s",
            f"{REPLICA_RECOVERY_PHRASE} 60 s",
            f"{streams.FIRST_TOKEN_PHRASE} 2 s",
            f"{streams.TOKEN_GAP_PHRASE} 1 s",
        ]
        raise ValueError(
            f"unknown promise '{text}'{format_suggestion(text, example_phrases)} Promises are: "
            f"{', '.join(example_phrases)}"
        )

    @classmethod
    def from_max_stall(cls, limit: timedelta) -> Self:
        """Create the requirement that a workload never waits longer than ``limit`` for an answer."""
        return cls(f"{MAX_STALL_PHRASE} {limit.total_seconds():g} s", limit)

    def __str__(self) -> str:
        return self.phrase

    def find_violations(self, history: History, workload_stats: Sequence[WorkloadStatistics]) -> list[Violation]:
        """Return the violations of this requirement in a request history."""
        subject = self.request_name and f"'{self.request_name}'"
        if self.token_limit:
            phrase, limit = self.token_limit
            return list(streams.find_late_tokens(history, phrase, scale_seconds(limit)))
        if self.max_latency is not None:
            return list(_find_latency_violations(history, self.percent, scale_seconds(self.max_latency), subject))
        if self.max_replica_recovery_time is not None:
            return list(_find_replica_recovery_violations(history, scale_seconds(self.max_replica_recovery_time)))
        if self.max_stall_duration is not None:
            return list(
                _find_stall_violations(history, workload_stats, scale_seconds(self.max_stall_duration), subject)
            )
        if self.percent:
            return list(_find_success_rate_violations(history, workload_stats, self.percent, subject))
        return list(CHECK_BY_PROMISE_PHRASE[self.phrase.removeprefix(f"{self.request_name}: ")](history))

    def get_unverifiable_reason(self, history: History) -> str:
        """Explain why ``history`` lacks the data to check this requirement. Return "" if it can be checked."""
        requests = history.requests
        if self.request_name and not requests:
            return f"'{self}' applies to no request: none of that name was sent; raise its weight"
        if self.phrase in writes.WRITE_PROMISE_PHRASES and (
            reason := writes.explain_why_unverifiable(history, self.phrase)
        ):
            return f"'{self}' {reason}"
        if self.phrase == "lose nothing" and not any(request.is_retryable for request in requests):
            return (
                f"'{self}' applies to no request: Ray may execute none of them again; "
                f"use '{MIN_ANSWERED_PERCENT_PHRASE} 100 %'"
            )
        if self.phrase == BE_RIGHT_PHRASE and not _list_compared_requests(history):
            return f"'{self}' has nothing to compare: no answered request names its right answer"
        return self._describe_missing_feature(history)

    def _describe_missing_feature(self, history: History) -> str:
        if self.token_limit and not any(request.stream for request in history.requests):
            return (
                f"'{self}' applies to no request: no answer was streamed; "
                f"ask for a stream, or use '{MAX_LATENCY_PHRASE}'"
            )
        if self.max_replica_recovery_time is not None and history.replicas_restored_at is None:
            return f"'{self}' applies only to a Ray Serve application"
        return ""

    def describe_counts(self, history: History, workload_stats: Sequence[WorkloadStatistics]) -> str:
        """Describe what was measured for this requirement, whether it held or not."""
        if self.token_limit:
            return streams.describe_streams(history, self.token_limit[0])
        if self.max_latency is not None:
            percentiles = (_compute_latency_percentile(history, name, self.percent) for name in history.start_times)
            seconds, count = max(percentiles, default=(0.0, 0))
            return f"p{self.percent:g} of {count} requests was {seconds:.3f} s"
        if self.max_replica_recovery_time is not None:
            return f"the replicas returned after {max(_compute_replica_recovery_seconds(history), 0):.1f} s"
        if self.max_stall_duration is not None:
            return f"the longest stall was {max((stats.stall for stats in workload_stats), default=0):.1f} s"
        if self.phrase in writes.WRITE_PROMISE_PHRASES:
            is_about_loss = self.phrase == writes.LOSE_NO_WRITE_PHRASE
            return (writes.describe_stored_writes if is_about_loss else writes.describe_single_copies)(history)
        return self._count_requests(history)

    def _count_requests(self, history: History) -> str:
        if self.phrase == BE_RIGHT_PHRASE:
            wrong_count = len(list(find_wrong_answers(history)))
            other_count = len(list(find_incorrect_results(history))) - wrong_count
            others = f", and {other_count} executions were forbidden or lost" * bool(other_count)
            return f"{wrong_count} of {len(_list_compared_requests(history))} compared answers were wrong{others}"
        if self.phrase == "fail as documented":
            count = len(list(find_hangs_and_non_ray_errors(history)))
            return f"{count} of {len(history.requests)} requests ended without an answer or a Ray error"
        requests = [request for request in history.requests if request.is_retryable or self.percent]
        answered_count = sum(request.outcome is RequestOutcome.ANSWERED for request in requests)
        return f"{answered_count} of {len(requests)} requests were answered"


def _parse_latency(limit: str) -> timedelta:
    """Raises ValueError for a bare number: as seconds, a limit that is meant in milliseconds would always hold."""
    if re.fullmatch(r"[\d.]+", limit):
        raise ValueError(f"the latency limit '{limit}' has no unit; write '{limit} ms' or '{limit} s'")
    return parse_timedelta(limit)


def _list_compared_requests(history: History) -> list[Request]:
    return [
        request
        for request in history.requests
        if request.outcome is RequestOutcome.ANSWERED
        and (
            request.expected_answer is not None
            or request.upgrade_expected_and_actual
            or (request.stream and request.stream.endings and request.recipient in history.baseline_streams)
            or is_answered_by_counter_actor(request)
        )
    ]


def _find_success_rate_violations(
    history: History, workload_stats: Sequence[WorkloadStatistics], min_percent: float, subject: str
) -> Iterator[Violation]:
    for stats in workload_stats:
        if stats.answered < stats.asked * min_percent / 100:
            unanswered_requests = [
                request
                for request in history.get_requests(stats.name)
                if request.outcome is not RequestOutcome.ANSWERED
            ]
            count_by_failure_cause = Counter(
                f"{request.error_type or 'no answer'} {request.error_message}".strip()
                for request in unanswered_requests
            )
            cause, count = count_by_failure_cause.most_common(1)[0]
            yield Violation(
                f"{subject or stats.name} answered {stats.answered} of {stats.asked} requests, "
                f"should be {min_percent:g} % at least; {count} ended with: {cause}",
                is_time_limit_violation=stats.answered + sum(request.has_timed_out for request in unanswered_requests)
                >= stats.asked * min_percent / 100,
            )


def _find_stall_violations(
    history: History, workload_stats: Sequence[WorkloadStatistics], limit_seconds: float, subject: str
) -> Iterator[Violation]:
    for stats in workload_stats:
        if stats.stall > limit_seconds:
            requests_before_stall = [
                request for request in history.get_requests(stats.name) if request.sent_at <= stats.stalled
            ]
            stalled_requests = [
                request for request in requests_before_stall if request.sent_at == stats.stalled
            ] or requests_before_stall
            yield Violation(
                f"{subject or stats.name} stalled for {stats.stall:.1f} s, "
                f"from {stats.stalled - history.reference_time:.1f} s on, "
                f"should be {limit_seconds:g} s at most",
                (max(stalled_requests, key=lambda request: request.ended_at),),
                is_time_limit_violation=True,
                stall=Stall(stats.stalled, stats.stall, limit_seconds),
            )


def _compute_latency_percentile(history: History, workload_name: str, percentile: float) -> tuple[float, int]:
    """Return a latency percentile after the warm-up, and the number of requests behind it.

    The percentile is computed with the nearest-rank method. An unanswered request counts as infinitely slow.
    """
    requests = history.get_requests(workload_name)
    latencies = sorted(
        request.ended_at - request.sent_at if request.outcome is RequestOutcome.ANSWERED else math.inf
        for request in [one for one in requests if one.sent_at >= (history.warm_up_end_time or 0.0)] or requests
    )
    return latencies[math.ceil(len(latencies) * percentile / 100) - 1] if latencies else 0.0, len(latencies)


def _find_latency_violations(
    history: History, percentile: float, limit_seconds: float, subject: str
) -> Iterator[Violation]:
    for workload_name in history.start_times:
        percentile_latency, request_count = _compute_latency_percentile(history, workload_name, percentile)
        if percentile_latency > limit_seconds:
            latency_text = (
                f"{percentile_latency:.3f} s" if math.isfinite(percentile_latency) else "a request without an answer"
            )
            message = (
                f"p{percentile:g} of {request_count} requests to {subject or workload_name} was {latency_text}, "
                f"should be {limit_seconds:g} s at most"
            )
            yield Violation(message, is_time_limit_violation=math.isfinite(percentile_latency))


def _compute_replica_recovery_seconds(history: History) -> float:
    """Return the seconds from the end of the last fault until a service had all replicas, or 0 without a fault."""
    healed_at = max((fault.healed or fault.injected for fault in history.faults), default=None)
    return (
        0.0 if healed_at is None or history.replicas_restored_at is None else history.replicas_restored_at - healed_at
    )


def _find_replica_recovery_violations(history: History, limit_seconds: float) -> Iterator[Violation]:
    """Check that a service's replicas were restored within ``limit_seconds`` seconds after the last fault ended."""
    yield from find_missing_replicas(history)
    if limit_seconds < (seconds := _compute_replica_recovery_seconds(history)) < math.inf:
        message = f"the replicas returned {seconds:.1f} s after the fault, should be within {limit_seconds:g} s"
        yield Violation(message, is_time_limit_violation=True)
