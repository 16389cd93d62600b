"""Send HTTP requests to a service at a steady rate, and record each request and response as an event."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import asdict
from functools import partial
from itertools import count

from sage_apps.judge.history import RECOVERY_SHOWN_EVENT, History, build_history
from sage_apps.judge.promise import Promise
from sage_apps.judge.recovery import RECOVERED_TRAFFIC_SECONDS
from sage_apps.services.balancer import Balancer
from sage_apps.services.capacity import (
    MAX_FAILED_REQUEST_FRACTION,
    MAX_TRAFFIC_SECONDS,
    has_long_answers,
    needs_more_traffic,
)
from sage_apps.services.probe import MAX_ANSWER_SECONDS, Probe
from sage_apps.services.read_back import SentWrite, WriteVerifier
from sage_apps.services.request_mix import RequestMix
from sage_apps.services.request_template import RequestTemplate
from sage_cli.waiting import Deadline, wait_while
from sage_harness.redaction import redact
from sage_harness.vocabulary.choices import normalise_name
from sage_harness.waiting import scale_seconds
from sage_results.recording.events import Event

SERVE_ERROR_STATUSES = {408, 500, 503}
"""The HTTP statuses that Serve returns when a replica times out, dies or is overloaded."""
MAX_EXTRA_REQUESTS = 32


class TrafficGenerator:
    """Sends requests at a steady rate, without waiting for earlier responses.

    The sending threads inherit the network namespace of the threads that create and call this object. Those threads
    must therefore be able to reach the nodes.
    """

    def __init__(self, request_mix: RequestMix, balancer: Balancer, write_verifier: WriteVerifier) -> None:
        self._request_mix, self._balancer, self._write_verifier = request_mix, balancer, write_verifier
        self._events: list[Event] = []
        self.writes: list[SentWrite] = []
        self._outcomes: list[tuple[float, bool]] = []
        """The time at which each finished request was sent, and whether it was answered."""
        self._open_requests: set[Future[None]] = set()
        self._recovery_start_time = math.inf
        self._request_numbers, self._template_lock = count(1), threading.Lock()
        self._pool = ThreadPoolExecutor(max_workers=int(request_mix.rate * MAX_ANSWER_SECONDS) + MAX_EXTRA_REQUESTS)
        self._stop_requested = threading.Event()
        self._record_event("begun", is_service=True)
        self._sender_thread = threading.Thread(target=self._send_until_stopped, name="traffic", daemon=True)
        self._sender_thread.start()

    def stop(self) -> list[Event]:
        """Stop sending requests, and return all recorded events.

        Before returning, wait for the pending responses and read back the values that were written.
        """
        self._stop_requested.set()
        self._sender_thread.join()
        self._pool.shutdown()
        self._record_event("over")
        return self._events + self._write_verifier.verify(self.writes, self._balancer)

    def send_writes(self) -> None:
        """Send each kind of write once, out of turn, so that even a rare one meets a fault."""
        for template in self._request_mix.templates_with_read_back:
            self._submit(template)

    def is_answering(self, start_time: float) -> bool:
        """Return whether the service has answered the last seconds of the requests sent since ``start_time``."""
        self._recovery_start_time = start_time
        required_count = max(1, round(RECOVERED_TRAFFIC_SECONDS * self._request_mix.rate))
        outcomes = [is_answered for sent_at, is_answered in self._outcomes if sent_at >= start_time][-required_count:]
        return outcomes.count(True) >= (1 - MAX_FAILED_REQUEST_FRACTION) * required_count

    def await_enough_requests(self, baseline: History, promises: Sequence[Promise]) -> None:
        """Wait while the row is too short to judge the share of failures among its answers."""

        def is_too_short() -> bool:
            return needs_more_traffic(build_history(self._events.copy()), baseline, promises, self._request_mix.rate)

        if has_long_answers(baseline):
            failure_times = (sent_at for sent_at, is_answered in self._outcomes.copy() if not is_answered)
            shown_at = max([self._recovery_start_time, *failure_times]) + scale_seconds(RECOVERED_TRAFFIC_SECONDS)
            self._events.append(Event(min(shown_at, time.monotonic()), RECOVERY_SHOWN_EVENT, "", {}))
            # An answer that was open on a node without power fails only at its timeout.
            wait(self._open_requests.copy())
        elif is_too_short():
            self._events.append(Event(time.monotonic(), RECOVERY_SHOWN_EVENT, "", {}))
        else:
            return
        wait_while(is_too_short, Deadline(scale_seconds(MAX_TRAFFIC_SECONDS)), interval_seconds=scale_seconds(1))

    def _send_until_stopped(self) -> None:
        start_time, request_interval_seconds = time.monotonic(), scale_seconds(1 / self._request_mix.rate)
        for sent_count in count(1):
            self._submit(self._request_mix.next_template())
            next_time = start_time + sent_count * request_interval_seconds
            if self._stop_requested.wait(max(0.0, next_time - time.monotonic())):
                break

    def _submit(self, template: RequestTemplate) -> None:
        with self._template_lock:
            probe, request_number = template.next_probe(), next(self._request_numbers)
        request_label = f"request {request_number}" + f" ({probe.call})" * (str(probe.call) != self._request_mix.name)
        # Stalls are measured per key, so that a health check cannot hide a hanging write.
        templates, call = self._request_mix.templates, template.unfilled_probe.call
        namesakes = [other for other in templates if other.unfilled_probe.call == call]
        stall_tracking_key = normalise_name(
            template.name
        ) or f"{call}{f' #{namesakes.index(template) + 1}' * (len(namesakes) > 1)}" * (len(templates) > 1)
        self._record_event(
            "asked",
            request=request_label,
            key=stall_tracking_key,
            expects=redact(probe.expected_text) or None,
            again=True,
            write=bool(probe.read_back_call),
        )
        self._open_requests.add(future := self._pool.submit(self._send, request_label, template, probe))
        future.add_done_callback(self._open_requests.discard)

    def _send(self, request_label: str, template: RequestTemplate, probe: Probe) -> None:
        sent_at, response = time.monotonic(), probe.send(self._balancer)
        self._outcomes.append((sent_at, probe.accepts(response)))
        if probe.read_back_call:
            self.writes.append(SentWrite(request_label, template, probe, response))
        stream_details = {"stream": asdict(response.stream.make_record())} if response.stream else {}
        record = partial(self._record_event, request=request_label, **stream_details)
        if not probe.accepts(response):
            is_serve_error = response.status in SERVE_ERROR_STATUSES
            record("failed", error=response.status_or_error, said=response.body_end_excerpt, by_ray=is_serve_error)
            return

        if probe.is_declined(response):
            record("answered", expects=None, declined=True)
            return
        if missing_part := probe.describe_missing_part(response):
            record("answered", expects=missing_part, answer=f"the body {response.body_start_excerpt}")
            return

        def describe_answer(expected_text: str) -> str:
            return (
                redact(expected_text)
                if response.has_expected_content(expected_text, probe.json_field)
                else f"the body {response.body_start_excerpt}"
            )

        expected_text_after_upgrade = probe.expected_text_after_upgrade
        upgrade_details = (
            {"upgraded": (redact(expected_text_after_upgrade), describe_answer(expected_text_after_upgrade))}
            if expected_text_after_upgrade != probe.expected_text
            else {}
        )
        record("answered", answer=describe_answer(probe.expected_text), **upgrade_details)

    def _record_event(self, event: str, /, **details: object) -> None:
        self._events.append(Event(time.monotonic(), event, "", {"work": self._request_mix.name, **details}))
