"""Send an HTTP request to a service, and compare the response with the expected one."""

from __future__ import annotations

import dataclasses
import http.client
import json
import socket
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any

from sage_apps.observers.matching import contains_text, explain_partial_number_match
from sage_apps.services.balancer import Balancer
from sage_apps.services.stream import Stream
from sage_apps.services.stream_events import is_text_field
from sage_harness.redaction import redact
from sage_harness.vocabulary.http_call import HttpCall
from sage_harness.waiting import scale_seconds

REQUEST_TIMEOUT_SECONDS = 45.0
"""The longest wait for an answer or its next token. Ray can declare a node dead, and Serve reroute, in this time."""
MAX_ANSWER_SECONDS, MAX_STREAM_BYTES, MAX_STREAM_PIECES = 300.0, 64 << 20, 200_000
"""The limits of an answer that keeps arriving. The size is limited only if the answer does not declare it."""
ENDLESS_ANSWER = "an endless answer"
READ_BYTES = 1 << 16
MAX_EXCERPT_LENGTH = 300


@dataclass(frozen=True)
class Response:
    """An HTTP response. If none arrived or its stream failed, ``status`` is 0 and ``error`` gives the reason."""

    status: int
    text: str
    error: str = ""
    headers: Sequence[tuple[str, str]] = dataclasses.field(default=(), repr=False)
    stream: Stream | None = dataclasses.field(default=None, repr=False)

    @property
    def status_or_error(self) -> str:
        return self.error or f"HTTP {self.status}"

    @property
    def has_timed_out(self) -> bool:
        return self.error == TimeoutError.__name__

    @property
    def body_start_excerpt(self) -> str:
        return redact((self.stream.text if self.stream else "") or self.text)[:MAX_EXCERPT_LENGTH]

    @property
    def body_end_excerpt(self) -> str:
        return redact(self.text).strip()[-MAX_EXCERPT_LENGTH:]

    def get_json_field(self, path: str) -> object:
        """Return the value at a dotted path, such as ``items.0.id``, in the JSON body.

        In a stream, the text of tokens is joined, and any other field has its last value. Raises LookupError if the
        path does not exist.
        """
        if not self.stream or not self.stream.has_events:
            return _get_field(_try_parse_json(self.text), path)
        if is_text_field(path) and (text := self.stream.join_fields().get(path)):
            return text
        values = []
        for event in self.stream.events:
            with suppress(LookupError):
                values.append(_get_field(event.value, path))
        if not values:
            raise LookupError(path)
        return next((value for value in reversed(values) if value is not None), None)

    def list_json_strings(self) -> list[tuple[str, str]]:
        """Return each string in the JSON body, with the name of the field that holds it."""
        events = [event.value for event in self.stream.events] if self.stream else []
        return list(_iter_strings(events or _try_parse_json(self.text)))

    def has_expected_content(self, expected_text: str, json_field: str) -> bool:
        """Return whether the response body contains the text ``expected_text``.

        If ``json_field`` is given, that JSON field must equal ``expected_text`` instead. A stream is searched in its
        joined text first, and then as it was sent.
        """
        if self.stream and expected_text:
            if not json_field and expected_text in (joined := self.stream.text):
                # Tokens may lack the spaces between their words, but a part of a number is never the number.
                is_found = contains_text(joined, expected_text)
                if is_found or expected_text[0].isdigit() or expected_text[-1].isdigit():
                    return is_found
            if any(
                (path, text) == (json_field, expected_text) if json_field else contains_text(text, expected_text)
                for path, text in self.stream.join_fields().items()
            ):
                return True
        if not json_field or not expected_text:
            return contains_text(self.text, expected_text) or any(
                contains_text(text, expected_text) for _, text in self.list_json_strings()
            )
        try:
            value, expected_json_value = self.get_json_field(json_field), _try_parse_json(expected_text)
        except LookupError:
            return False
        return value == expected_text or (
            value == expected_json_value and isinstance(value, bool) == isinstance(expected_json_value, bool)
        )


@dataclass(frozen=True)
class Probe:
    """An HTTP request and its expected response.

    For a write request, ``unique_value`` is the value to store, and ``read_back_call`` is the request that checks
    whether it was stored. ``receive`` gets each response before it is logged. ``describe_missing_field`` says what a
    response lacks for later requests. Requests of one template have the same ``kind``.
    """

    call: HttpCall
    body: str = dataclasses.field(default="", repr=False)
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict, repr=False)
    expected_status: int = 200
    expected_text: str = ""
    json_field: str = ""
    expected_text_after_upgrade: str = ""
    read_back_call: HttpCall | None = None
    unique_value: str = ""
    other_statuses: tuple[int, ...] = ()
    receive: Callable[[Probe, Response], None] = dataclasses.field(default=lambda *_: None, repr=False)
    describe_missing_field: Callable[[Response], str] = dataclasses.field(default=lambda _: "", repr=False)
    kind: object = dataclasses.field(default=None, repr=False, compare=False)

    @property
    def statuses(self) -> tuple[int, ...]:
        return self.expected_status, *self.other_statuses

    def accepts(self, response: Response) -> bool:
        """Return whether the response has one of the expected statuses."""
        return response.status in self.statuses

    def is_declined(self, response: Response) -> bool:
        """Return whether the response has an accepted error status, such as the 409 of ``201 or 409``.

        Such a response is an answer, but it has no content to compare and acknowledges no write.
        """
        return self.accepts(response) and min(self.statuses) < HTTPStatus.BAD_REQUEST <= response.status

    def is_fulfilled(self, response: Response) -> bool:
        """Return whether the response has an expected status, and does not decline the request."""
        return self.accepts(response) and not self.is_declined(response)

    def send(self, balancer: Balancer) -> Response:
        """Send the request once, without retries."""
        self.receive(self, response := self._exchange(balancer))
        return response

    def _exchange(self, balancer: Balancer) -> Response:
        content_type = "text/plain; charset=utf-8" if _try_parse_json(self.body) is self.body else "application/json"
        headers = {**({"Content-Type": content_type} if self.body else {}), **self.headers}
        start_time = time.monotonic()
        try:
            with closing(balancer.connect(self.kind, scale_seconds(REQUEST_TIMEOUT_SECONDS))) as connection:
                connection.request(
                    self.call.method,
                    self.call.encoded_path,
                    self.body.encode(errors="surrogateescape") or None,
                    {name: value.encode() for name, value in headers.items()},
                )
                sock = connection.sock  # the connection forgets its socket if the response is its last
                with connection.getresponse() as response:
                    return _read_response(response, sock, self.call.encoded_path, start_time)
        except (OSError, http.client.HTTPException) as error:
            return Response(0, str(error), type(error).__name__)

    def describe_missing_part(self, response: Response) -> str:
        """Name the final event or the field that a response lacks, or return an empty string."""
        if response.stream and (ending := response.stream.describe_missing_ending()):
            return f"a stream that ends with {ending}"
        return self.describe_missing_field(response)

    def describe_response_problem(self, response: Response, *, is_upgraded: bool = False) -> str:
        """Return a message that says what is wrong with a response, or an empty string if it is correct."""
        if response.stream and response.error:
            return f"'{self.call}' with {response.error} {response.body_end_excerpt}, should be a complete stream"
        if not self.accepts(response):
            return (
                f"'{self.call}' with {response.status_or_error} {response.body_end_excerpt}, "
                f"should be status {' or '.join(map(str, self.statuses))}"
            )
        if self.is_declined(response):
            return ""
        if missing_part := self.describe_missing_part(response):
            return f"'{self.call}' with the body {response.body_start_excerpt}, should have {missing_part}"
        expected_text = self.expected_text_after_upgrade if is_upgraded else self.expected_text
        if response.has_expected_content(expected_text, self.json_field):
            return ""
        note = (
            f" in the field {self.json_field}"
            if self.json_field
            else explain_partial_number_match(response.text, expected_text)
        )
        return redact(f"'{self.call}' with the body {response.body_start_excerpt}, should have '{expected_text}'{note}")


def _read_response(response: http.client.HTTPResponse, sock: socket.socket, path: str, start_time: float) -> Response:
    """Read a body as it arrives, within the limits of time and size. Only a successful response can be a stream."""
    stream = Stream(response.headers.get_content_type(), path, is_chunked=bool(response.chunked))
    is_success = response.status < HTTPStatus.MULTIPLE_CHOICES and response.status != HTTPStatus.NO_CONTENT
    timeout, body, failure = scale_seconds(REQUEST_TIMEOUT_SECONDS), bytearray(), None
    max_seconds = max(timeout, scale_seconds(MAX_ANSWER_SECONDS))
    try:
        while not (response.isclosed() or stream.is_over):
            seconds = time.monotonic() - start_time
            is_too_large = len(body) + (response.length or 0) > MAX_STREAM_BYTES or (
                response.length is None and stream.piece_count > MAX_STREAM_PIECES
            )
            if seconds > max_seconds or is_too_large:
                limits = f"{max_seconds:g} s, {MAX_STREAM_BYTES >> 20} MiB or {MAX_STREAM_PIECES:,} events"
                failure = ENDLESS_ANSWER, f"of over {limits}"
                break
            if not (chunk := _read_chunk(response, sock, stream.last_progress + timeout - seconds)):
                break
            body += chunk
            if is_success:
                stream.feed(chunk, time.monotonic() - start_time)
    except (OSError, http.client.HTTPException) as error:
        failure = type(error).__name__, str(error)
    stream.close(time.monotonic() - start_time)
    kept_stream = stream if is_success and stream.is_streamed else None
    if failure := failure or stream.failure:
        return Response(0, failure[1], failure[0], stream=kept_stream)
    return Response(response.status, body.decode(errors="replace"), headers=response.getheaders(), stream=kept_stream)


def _read_chunk(response: http.client.HTTPResponse, sock: socket.socket, timeout_seconds: float) -> bytes:
    if timeout_seconds <= 0:
        raise TimeoutError("timed out")
    sock.settimeout(timeout_seconds)
    if not (chunk := response.read1(READ_BYTES)) and response.length:
        raise http.client.IncompleteRead(chunk, response.length)
    return chunk


def _get_field(value: Any, path: str) -> object:  # noqa: ANN401 - any JSON value
    try:
        for key in path.split("."):
            value = value[int(key) if isinstance(value, list) else key]
    except (TypeError, ValueError) as error:
        raise LookupError(path) from error
    return value


def _try_parse_json(text: str) -> Any:  # noqa: ANN401 - any JSON value
    """Parse the text as JSON, or return it unchanged if it is not JSON."""
    try:
        return json.loads(text)
    except (ValueError, RecursionError):
        return text


def _iter_strings(value: object, name: str = "") -> Iterator[tuple[str, str]]:
    """Yield every string value in parsed JSON, after the name of its field.

    Use this to search a JSON response for text. Searching the raw JSON would miss text in which characters are escaped.
    """
    if isinstance(value, str):
        yield name, value
    elif isinstance(value, dict | list):
        for item_name, item in value.items() if isinstance(value, dict) else ((name, item) for item in value):
            yield from _iter_strings(item, item_name)
