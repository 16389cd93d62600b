"""Interpret one event of a streamed answer: its text, its error, and the signs that it is the last one."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any

DONE, FINISH_REASON = "[DONE]", "finish_reason"
TEXT_FIELDS = {"content", "text", "token", "delta", "response"}
THOUGHT_AND_TOOL_FIELDS = ("thinking", "partial_json", "tool_calls")
"""The fields with tokens that are no part of the answer's text, in Anthropic's and Ollama's formats."""
FRAMING_NAMES = {"message_start", "content_block_start", "content_block_delta", "content_block_stop", "message_delta"}
LAST_RESPONSE_NAMES = {"response.completed", "response.incomplete"}
KEEP_ALIVE_NAMES = {"ping", "keepalive", "keep-alive", "keep_alive", "heartbeat"}
ERROR_NAMES = {"error", "response.failed"}
FAILED_FINISH_REASONS = ("error", "abort")
NOT_JSON = object()
_SENTINEL_PATTERN = re.compile(r"\[[A-Z_]+\]|<[\w|/]+>|DONE|END|EO[FS]")


@dataclass(frozen=True)
class StreamEvent:
    """A server-sent event or a JSON line, which arrived ``seconds`` after the request was sent."""

    seconds: float
    data: str
    name: str = ""

    @cached_property
    def value(self) -> object:
        """The parsed data, or `NOT_JSON`."""
        try:
            return json.loads(self.data)
        except (ValueError, RecursionError):
            return NOT_JSON

    @property
    def fields(self) -> dict[str, Any]:
        return self.value if isinstance(self.value, dict) else {}

    @property
    def kinds(self) -> set[str]:
        """The event's name, and the names that its data gives it."""
        names = (self.name, *map(self.fields.get, ("type", "event", "object", "status")))
        return {name for name in names if name and isinstance(name, str)}

    @property
    def choices(self) -> list[dict[str, Any]]:
        """The choices of a chunk in OpenAI's format."""
        choices = self.fields.get("choices")
        return [one for one in choices if isinstance(one, dict)] if isinstance(choices, list) else []

    @property
    def is_done(self) -> bool:
        return self.data.startswith(DONE)

    @property
    def is_error(self) -> bool:
        return bool(self.fields.get("error") or self.kinds & ERROR_NAMES) or any(
            choice.get(FINISH_REASON) in FAILED_FINISH_REASONS for choice in self.choices
        )

    @property
    def is_keep_alive(self) -> bool:
        """Whether the event only keeps the connection open. A chunk with an empty delta does no more than that."""
        if self.choices:
            return not self.has_token and not any(choice.get(FINISH_REASON) for choice in self.choices)
        is_empty = not self.data or (isinstance(self.value, dict) and self.value.keys() <= KEEP_ALIVE_NAMES)
        return bool(self.kinds & KEEP_ALIVE_NAMES) or (is_empty and not self.name)

    @property
    def has_token(self) -> bool:
        """Whether the event has generated output: text, reasoning or a part of a tool call."""
        deltas = [choice["delta"] for choice in self.choices if isinstance(choice.get("delta"), dict)]
        if self.text or any(value for delta in deltas for key, value in delta.items() if key != "role"):
            return True
        parts = [part for part in (self.fields, *self.fields.values()) if isinstance(part, dict)]
        return any(
            any(map(part.get, THOUGHT_AND_TOOL_FIELDS)) or part.get("type") in ("tool_use", "function_call")
            for part in parts
        )

    @property
    def is_framing(self) -> bool:
        """Whether the event only opens or closes a part of an answer in a known format, and so ends no gap."""
        is_response_part = any(kind.startswith("response.") for kind in self.kinds - LAST_RESPONSE_NAMES)
        return not self.has_token and (
            is_response_part or self.is_unfinished_ollama or bool(self.kinds & FRAMING_NAMES)
        )

    @property
    def is_unfinished_ollama(self) -> bool:
        return self.fields.get("done") is False and "model" in self.fields

    @cached_property
    def text(self) -> str:
        """The event's part of the answer's text."""
        if isinstance(self.value, dict):
            if any(kind.startswith("response.") and not kind.endswith(".delta") for kind in self.kinds):
                return ""  # OpenAI's Responses API repeats the whole text at the end
            return next((text for path, text in self.iter_strings() if is_text_field(path)), "")
        if _SENTINEL_PATTERN.fullmatch(self.data):
            return ""
        return self.value if isinstance(self.value, str) else self.data

    def iter_strings(self) -> Iterator[tuple[str, str]]:
        """Yield each string in the data that is not empty, after its dotted path."""
        pending: list[tuple[str, object]] = [("", self.value)]
        for path, value in pending:
            if isinstance(value, dict | list):
                items = value.items() if isinstance(value, dict) else enumerate(value)
                pending.extend((f"{path}.{key}", item) for key, item in items)
            elif value and isinstance(value, str):
                yield path[1:], value

    def list_traits(self) -> set[str]:
        """Describe the event's form. A final event has a trait that the events before it lack."""
        if _SENTINEL_PATTERN.fullmatch(self.data):
            return {self.data}
        return {f"the event {kind}" for kind in self.kinds} | {
            f"the field {key}" for key, value in self.fields.items() if value is not None and value is not False
        }


def is_text_field(path: str) -> bool:
    """Return whether a dotted path has a usual name for the text of a token."""
    return path.rpartition(".")[2] in TEXT_FIELDS
