"""Read a streamed answer as its clients do: server-sent events, JSON lines or chunks of text."""

from __future__ import annotations

import re
from codecs import BOM_UTF8
from collections import defaultdict
from enum import Enum, auto
from itertools import pairwise

from sage_apps.judge.stream_record import StreamRecord
from sage_apps.services.stream_events import (
    DONE,
    FINISH_REASON,
    LAST_RESPONSE_NAMES,
    NOT_JSON,
    StreamEvent,
)
from sage_harness.redaction import redact

ERROR_EVENT, MALFORMED_EVENT = "an error event", "a malformed event"
MAX_FIRST_TOKEN_BYTES = 1024
_JSON_LINES_TYPE_PATTERN = re.compile(r"nd-?json|json-?l|stream\+json")
_OPENAI_PATH_PATTERN = re.compile(r"/(chat/completions|v1/completions|v1/responses)/?(\?|$)")


class _Format(Enum):
    EVENTS = auto()
    JSON_LINES = auto()
    TEXT = auto()


class Stream:
    """An incremental parser of a response's body. Times are seconds since the request was sent.

    Many services name no content type, and their clients do not ask for one. The first line then decides the format.
    """

    def __init__(self, content_type: str, path: str, *, is_chunked: bool) -> None:
        self.events: list[StreamEvent] = []
        """The events so far, without errors and keep-alives."""
        self._format: _Format | None = None
        if "text/event-stream" in content_type:
            self._format = _Format.EVENTS
        elif _JSON_LINES_TYPE_PATTERN.search(content_type):
            self._format = _Format.JSON_LINES
        self._is_declared = self._format is not None
        self._is_chunked, self._is_document = is_chunked, content_type == "application/json"
        self._expects_openai = bool(_OPENAI_PATH_PATTERN.search(path))
        self._has_choices = self._has_id = self._has_fields = self._follows_return = self._is_done = False
        self._has_stray_line = False
        self._line, self._name, self._data = bytearray(), "", list[str]()
        self._chunk_times: list[float] = []
        self._seconds, self._first_chunk_size = 0.0, 0
        self._error: str | None = None
        self._malformed: str | None = None

    @property
    def has_events(self) -> bool:
        return self._format in {_Format.EVENTS, _Format.JSON_LINES}

    @property
    def is_streamed(self) -> bool:
        """Whether the body came piece by piece, or not at all. Serve sends ordinary answers as one chunk."""
        is_one_piece = len(self._chunk_times) == 1 or self._first_chunk_size > MAX_FIRST_TOKEN_BYTES
        return self.has_events or (self._is_chunked and not self._is_document and not is_one_piece)

    @property
    def _is_openai(self) -> bool:
        return self._format is _Format.EVENTS and (self._expects_openai or self._has_choices)

    @property
    def failure(self) -> tuple[str, str] | None:
        """The kind and the text of the event on which a client raises an error."""
        if self._error is not None:
            return ERROR_EVENT, self._error
        if self._malformed is not None and (self._is_openai or self._format is _Format.JSON_LINES):
            return MALFORMED_EVENT, self._malformed
        return None

    @property
    def is_over(self) -> bool:
        """Whether a client stops reading here, even if the connection stays open."""
        return bool(self.failure) or (self._is_done and self._is_openai)

    @property
    def last_progress(self) -> float:
        times = [event.seconds for event in self.events[-1:]] if self.has_events else self._chunk_times[-1:]
        return max(times, default=0.0)

    @property
    def piece_count(self) -> int:
        """The number of events or chunks, each of which takes far more memory than its bytes."""
        return max(len(self.events), len(self._chunk_times))

    @property
    def text(self) -> str:
        """The joined text of all tokens."""
        return "".join(event.text for event in self.events)

    def join_fields(self) -> dict[str, str]:
        """Return the joined strings of all events, by dotted path."""
        parts: dict[str, list[str]] = defaultdict(list)
        for event in self.events:
            for path, text in event.iter_strings():
                parts[path].append(text)
        return {path: "".join(texts) for path, texts in parts.items()}

    def feed(self, chunk: bytes, seconds: float) -> None:
        """Parse the next bytes, which may end anywhere."""
        self._seconds = seconds
        if chunk.strip():
            self._chunk_times.append(seconds)
            self._first_chunk_size = self._first_chunk_size or len(chunk)
        rest = chunk.removeprefix(b"\n") if self._follows_return else chunk
        self._follows_return = chunk.endswith(b"\r")
        for part in rest.splitlines(keepends=True):
            if self._format is _Format.TEXT or self.is_over:
                return
            self._line += part.rstrip(b"\r\n")
            if part.endswith((b"\r", b"\n")):
                self._end_line()

    def close(self, seconds: float) -> None:
        """End the stream. The last event counts even without its line breaks."""
        self._seconds = seconds
        if self.has_events and not self.is_over:
            if self._line:
                self._end_line()
            if self._has_fields:
                self._end_line()

    def describe_missing_ending(self) -> str:
        """Name the final event if the stream's format demands one and it is missing, or return an empty string."""
        if self._has_choices and self._is_openai:
            return "" if self._list_endings() else f"{FINISH_REASON} or {DONE}"
        if self._format is _Format.EVENTS and not self.events:
            hint = "; its lines lack 'data:', so add that, or send them as text/plain"
            return f"an event{hint if self._has_stray_line else ''}"
        kinds = {kind for event in self.events for kind in event.kinds}
        if "response.created" in kinds and not kinds & LAST_RESPONSE_NAMES:
            return "the event response.completed"
        if {"message_start", "content_block_delta"} <= kinds and "message_stop" not in kinds:
            return "the event message_stop"
        return '"done": true' if self.events and self.events[-1].is_unfinished_ollama else ""

    def make_record(self) -> StreamRecord:
        """Summarise the stream for a history."""
        times, count = self._chunk_times, len(self._chunk_times)
        if self.has_events:
            # Events before the first token only announce the answer. In an unknown format, each event is a token.
            first = next((index for index, event in enumerate(self.events) if event.has_token), 0)
            times = [event.seconds for event in self.events[first:] if not event.is_framing]
            count = len(self.events) - first
        gap, gap_start = max(((end - start, start) for start, end in pairwise([*times, self._seconds])), default=(0, 0))
        return StreamRecord(
            times[0] if times else None, gap, gap_start, count, tuple(sorted(map(redact, self._list_endings())))
        )

    def _list_endings(self) -> set[str]:
        events, endings = [event for event in self.events if not event.is_done], {DONE} if self._is_done else set()
        if any(choice.get(FINISH_REASON) for event in events for choice in event.choices):
            endings.add(FINISH_REASON)
        elif events and not self._has_choices:
            endings |= events[-1].list_traits().difference(*(event.list_traits() for event in events[:-1]))
        return endings

    def _end_line(self) -> None:
        raw, self._line = self._line.removeprefix(BOM_UTF8), bytearray()
        line = raw.decode(errors="replace")
        if line.encode() != raw:
            self._malformed = f"not UTF-8: {line}"
        if self._format is None and line.strip():
            self._format = self._detect_format(line)
        if self._format is _Format.EVENTS:
            self._read_event_line(line)
        elif self._format is _Format.JSON_LINES and line.strip():
            if (event := StreamEvent(self._seconds, line)).value is NOT_JSON and not (
                self._is_declared or event.is_done
            ):
                self._format, self.events = _Format.TEXT, []  # text that only began with a line of JSON
            else:
                self._add(event)

    def _detect_format(self, line: str) -> _Format:
        if re.match(r"(data|event|id|retry)?:" if self._is_chunked and self._expects_openai else r"data: ?\{", line):
            return _Format.EVENTS
        if self._is_chunked and line.startswith(("data: ", "event: ", ": ")):
            return _Format.EVENTS
        return _Format.JSON_LINES if self._is_chunked and StreamEvent(0, line).fields else _Format.TEXT

    def _read_event_line(self, line: str) -> None:
        if not line:
            # OpenAI's client also parses an event without data, and after an id even a comment's empty line.
            if self._has_fields or self._has_id:
                self._add(StreamEvent(self._seconds, "\n".join(self._data), self._name))
            self._name, self._data, self._has_fields = "", [], False
            return
        key, _, value = line.partition(":")
        self._has_fields |= key in {"data", "event", "retry"}
        self._has_stray_line |= key not in {"data", "event", "retry", "id", ""}
        if key == "data":
            self._data.append(value.removeprefix(" "))
        elif key == "event":
            self._name = value.strip()
        elif key == "id":
            self._has_id = bool(value.removeprefix(" "))

    def _add(self, event: StreamEvent) -> None:
        self._has_choices |= bool(event.choices)
        self._is_done |= event.is_done
        if event.value is NOT_JSON and not event.is_done:
            self._malformed = f"not JSON: '{event.data}'"
        if event.is_error:
            self._error = event.data
        elif not event.is_keep_alive:
            self.events.append(event)
