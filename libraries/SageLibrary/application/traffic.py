"""HTTP requests to a service from this machine at a steady rate, recorded as the events of a history."""

from __future__ import annotations

import http.client
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import count
from typing import Any

from sage_results.recording.events import Event
from SageLibrary.application.matching import contains
from SageLibrary.arguments.http_call import HttpCall
from SageLibrary.waiting import scaled

REQUEST_SECONDS = 45.0
"""Longer than Ray takes to declare a node dead, after which Serve sends its requests elsewhere."""
MAX_RATE = 200.0
SHOWN = 300


@dataclass(frozen=True)
class Probe:
    """A request, the answer that it should get, and how many are sent in a second."""

    call: HttpCall
    body: str = ""
    status: int = 200
    expect: str = ""
    field: str = ""
    rate: float = 10.0

    def __post_init__(self) -> None:
        if not 0 < self.rate <= MAX_RATE:
            raise ValueError(f"rate is {self.rate:g}; give more than 0 and at most {MAX_RATE:g} requests a second")
        if self.field and not self.expect:
            raise ValueError(f"field={self.field} has nothing to be compared with; add expect=")

    def send(self, address: str, port: int) -> tuple[str, dict[str, Any]]:
        """Send it once. Returns ``answered`` or ``failed``, with the details of that event."""
        connection = http.client.HTTPConnection(address, port, timeout=scaled(REQUEST_SECONDS))
        kind = "text/plain; charset=utf-8" if _as_json(self.body) is self.body else "application/json"
        headers = {"Content-Type": kind} if self.body else {}
        try:
            connection.request(self.call.method, self.call.encoded_path, self.body.encode() or None, headers)
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except (OSError, http.client.HTTPException) as error:
            return "failed", {"error": type(error).__name__, "said": str(error)}
        finally:
            connection.close()
        if response.status != self.status:
            # These are Serve's own answers for a replica that died, is overloaded, or took too long.
            by_ray = response.status in {408, 500, 503}
            return "failed", {"error": f"HTTP {response.status}", "said": text.strip()[-SHOWN:], "by_ray": by_ray}
        if self.is_right(text):
            return "answered", {"answer": self.expect}
        return "answered", {"answer": f"the body {text[:SHOWN]}"}

    def is_right(self, text: str) -> bool:
        """Whether a body has the expected text, or the expected value in its JSON ``field``, such as ``items.0.id``."""
        if not self.field:
            return contains(text, self.expect)
        value = _as_json(text)
        for key in self.field.split("."):
            try:
                value = value[int(key) if isinstance(value, list) else key]
            except (LookupError, TypeError, ValueError):
                return False
        expected = _as_json(self.expect)
        return bool(
            value == self.expect or (value == expected and isinstance(value, bool) == isinstance(expected, bool))
        )


def _as_json(text: str) -> Any:  # noqa: ANN401 - any JSON value
    """The value of a text that is JSON, else the text itself."""
    try:
        return json.loads(text)
    except ValueError:
        return text


class Traffic:
    """Sends the probe from now on, whatever became of earlier requests. The creating thread has to reach the nodes."""

    def __init__(self, probe: Probe, address: str, port: int) -> None:
        self._probe, self._address, self._port = probe, address, port
        self._name = str(probe.call)
        self._events: list[Event] = []
        self._is_over = threading.Event()
        self._record("begun", is_service=True)
        self._sender = threading.Thread(target=self._send_all, name="traffic", daemon=True)
        self._sender.start()

    def end(self) -> list[Event]:
        """Send no more, wait for open requests, and return the events of all."""
        self._is_over.set()
        self._sender.join()
        self._record("over")
        return self._events

    def _send_all(self) -> None:
        began, every = time.monotonic(), scaled(1 / self._probe.rate)
        with ThreadPoolExecutor(max_workers=int(self._probe.rate * REQUEST_SECONDS) + 2) as pool:
            for number in count(1):
                request = f"request {number}"
                self._record("asked", request=request, key="", expects=self._probe.expect or None, again=True)
                pool.submit(self._send, request)
                if self._is_over.wait(max(0.0, began + number * every - time.monotonic())):
                    break

    def _send(self, request: str) -> None:
        end, details = self._probe.send(self._address, self._port)
        self._record(end, request=request, **details)

    def _record(self, event: str, **details: object) -> None:
        self._events.append(Event(time.monotonic(), event, "", {"work": self._name, **details}))
