"""Check, while no other traffic runs, that a service answers every kind of request and every data row correctly."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import replace
from http import HTTPStatus
from itertools import chain, count, repeat

from sage_apps.judge.history import FinalCheck
from sage_apps.judge.recovery import has_too_many_failures
from sage_apps.services.balancer import Balancer
from sage_apps.services.probe import Probe, Response
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.request_template import RequestTemplate
from sage_cli.waiting import Deadline, poll
from sage_harness.waiting import scale_seconds

FIRST_ROUNDS, LATER_ROUNDS = 12, 30
"""How often each request is sent, to reach every replica. A repeated series is longer, so that luck cannot pass it."""
MIN_ROUNDS_PER_PROXY = 3
TRIES_PER_REQUEST = 3
MAX_SERIES_SECONDS = 10.0
SERIES_INTERVAL_SECONDS = 2.0
RATE_LIMIT_WINDOW_SECONDS = 1.0
RATE_LIMIT_STATUSES = {HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE}


class AnswerChecker:
    """Sends series of requests, one request at a time.

    A wrong answer is final. An unexpected status is tried again, because a single one may be chance.
    """

    def __init__(self, request_mix: RequestMix, balancer: Balancer, *, is_upgraded: bool = False) -> None:
        self._request_mix, self._balancer, self._is_upgraded = request_mix, balancer, is_upgraded
        self._failed_probes: list[tuple[RequestTemplate, Probe]] = []
        self._is_rate_limited = self._has_wrong_answer = False

    def check(self, timeout_seconds: float, *, is_after_fault: bool) -> FinalCheck:
        """Repeat the series until one succeeds or the time is up, and return the last one's result.

        After a fault, a series also fails if many requests succeed only at a later try.
        """
        first_rounds = max(FIRST_ROUNDS, MIN_ROUNDS_PER_PROXY * len(self._balancer.list_nodes_in_service()))
        rounds = chain([first_rounds], repeat(max(first_rounds, LATER_ROUNDS)))
        return poll(
            lambda: self._send_series(next(rounds) if is_after_fault else 1, is_strict=is_after_fault),
            Deadline(timeout_seconds),
            lambda result: not result.problem or self._has_wrong_answer,
            interval_seconds=scale_seconds(SERIES_INTERVAL_SECONDS),
        )

    def _send_series(self, rounds: int, *, is_strict: bool) -> FinalCheck:
        templates = self._request_mix.templates
        counts_before = [template.probe_count for template in templates]
        result = FinalCheck(data_rows=sum(template.data_row_count for template in templates))
        first_tries: dict[RequestTemplate, list[str]] = defaultdict(list)
        latencies = []
        for template, probe in chain(self._failed_probes, self._generate_probes(rounds)):
            start_time, responses = time.monotonic(), self._send_with_retries(probe)
            first_token = stream.make_record().first_token if (stream := responses[-1].stream) else None
            latencies.append(first_token or time.monotonic() - start_time)
            problems = [probe.describe_response_problem(one, is_upgraded=self._is_upgraded) for one in responses]
            first_tries[template].append(problems[0])
            if problems[-1]:
                self._failed_probes = [(template, probe)]  # the next series may not get as far as this data row
                self._has_wrong_answer = probe.accepts(responses[-1])
                result = replace(result, problem=problems[-1], has_timed_out=responses[-1].has_timed_out)
                break
        all_first_tries = list(chain.from_iterable(first_tries.values()))
        for tries in (all_first_tries, *first_tries.values()):  # sound requests must not hide a broken kind
            failures = list(filter(None, tries))
            if is_strict and not result.problem and has_too_many_failures(len(failures), len(tries)):
                result = replace(result, problem=f"{failures[-1]} ({len(failures)} of {len(tries)} requests)")
        return replace(
            result,
            asked=len(latencies),
            answered=all_first_tries.count(""),
            fastest_seconds=min(latencies),
            sent_data_rows=sum(
                min(template.probe_count - before, template.data_row_count)
                for template, before in zip(templates, counts_before, strict=True)
            ),
        )

    def _generate_probes(self, rounds: int) -> Iterator[tuple[RequestTemplate, Probe]]:
        """Yield every request ``rounds`` times, and once for each data row. Only the first round has no time limit."""
        deadline = Deadline(scale_seconds(MAX_SERIES_SECONDS))
        for number in count():
            due = [one for one in self._request_mix.templates if number < max(rounds, one.data_row_count)]
            if not due or (number and deadline.has_expired()):
                return
            yield from ((template, template.next_probe()) for template in due)

    def _send_with_retries(self, probe: Probe) -> list[Response]:
        responses = [self._send(probe)]
        while (
            not probe.accepts(responses[-1]) and not responses[-1].has_timed_out and len(responses) < TRIES_PER_REQUEST
        ):
            responses.append(self._send(probe))
        return responses

    def _send(self, probe: Probe) -> Response:
        """Send a request at once, or at the suite's rate after the service has refused a faster one."""
        if self._is_rate_limited:
            time.sleep(scale_seconds(1 / self._request_mix.rate))
        response = probe.send(self._balancer)
        if response.status in RATE_LIMIT_STATUSES - {*probe.statuses} and not self._is_rate_limited:
            self._is_rate_limited = True
            time.sleep(RATE_LIMIT_WINDOW_SECONDS)
            return self._send(probe)
        return response
