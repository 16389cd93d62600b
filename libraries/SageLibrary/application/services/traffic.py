"""Send HTTP requests to a service at a steady rate, and record each request and response as an event."""

from __future__ import annotations

import threading
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import count

from sage_results.recording.events import Event
from SageLibrary.application.services.probe import REQUEST_TIMEOUT_SECONDS, Endpoint, Probe
from SageLibrary.application.services.read_back import SentWrite, WriteVerifier
from SageLibrary.application.services.request_mix import RequestMix
from SageLibrary.application.services.request_template import RequestTemplate
from SageLibrary.waiting import scale_seconds

SERVE_ERROR_STATUSES = {408, 500, 503}
"""The HTTP statuses that Serve returns when a replica times out, dies or is overloaded."""


class TrafficGenerator:
    """Sends requests at a steady rate, without waiting for earlier responses.

    The sending threads inherit the network namespace of the thread that creates this object. That thread must therefore
    be able to reach the nodes.
    """

    def __init__(self, request_mix: RequestMix, endpoint: Endpoint, write_verifier: WriteVerifier) -> None:
        self._request_mix, self._endpoint, self._write_verifier = request_mix, endpoint, write_verifier
        self._events: list[Event] = []
        self._writes: list[SentWrite] = []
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
        self._record_event("over")
        return self._events + self._write_verifier.verify(self._writes, self._endpoint)

    def _send_until_stopped(self) -> None:
        start_time, request_interval_seconds = time.monotonic(), scale_seconds(1 / self._request_mix.rate)
        with ThreadPoolExecutor(max_workers=int(self._request_mix.rate * REQUEST_TIMEOUT_SECONDS) + 2) as pool:
            for request_number in count(1):
                template = self._request_mix.next_template()
                probe = template.next_probe()
                request_label = f"request {request_number}" + (
                    f" ({probe.call})" if str(probe.call) != self._request_mix.name else ""
                )
                # Stalls are measured per key, so that a health check cannot hide a hanging write.
                stall_tracking_key = str(template.unfilled_probe.call) if len(self._request_mix.templates) > 1 else ""
                self._record_event(
                    "asked",
                    request=request_label,
                    key=stall_tracking_key,
                    expects=probe.expected_text or None,
                    again=True,
                )
                pool.submit(self._send, request_label, template, probe)
                if self._stop_requested.wait(
                    max(0.0, start_time + request_number * request_interval_seconds - time.monotonic())
                ):
                    break

    def _send(self, request_label: str, template: RequestTemplate, probe: Probe) -> None:
        response = probe.send(self._endpoint)
        if probe.read_back_call:
            self._writes.append(SentWrite(request_label, template, probe, response))
        if response.status != probe.expected_status:
            is_serve_error = response.status in SERVE_ERROR_STATUSES
            self._record_event(
                "failed",
                request=request_label,
                error=response.status_or_error,
                said=response.body_end_excerpt,
                by_ray=is_serve_error,
            )
            return

        def describe_answer(expected_text: str) -> str:
            return (
                expected_text
                if response.has_expected_content(expected_text, probe.json_field)
                else f"the body {response.body_start_excerpt}"
            )

        expected_text_after_upgrade = probe.expected_text_after_upgrade
        upgrade_details = (
            {"upgraded": (expected_text_after_upgrade, describe_answer(expected_text_after_upgrade))}
            if expected_text_after_upgrade != probe.expected_text
            else {}
        )
        self._record_event(
            "answered", request=request_label, answer=describe_answer(probe.expected_text), **upgrade_details
        )

    def _record_event(self, event: str, **details: object) -> None:
        self._events.append(Event(time.monotonic(), event, "", {"work": self._request_mix.name, **details}))
