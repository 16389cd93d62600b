"""Keeps lone surrogates, as in the output of a program that is not UTF-8, out of Robot's output."""

from __future__ import annotations

from typing import Protocol

from sage_results.recording.text import UNENCODABLE_CHARACTER_PATTERN


class _HasMessage(Protocol):
    message: str


class EncodableMessageListener:
    """Replaces the characters with which Robot would crash as it writes a message, and lose the failure."""

    ROBOT_LISTENER_API_VERSION = 3

    def log_message(self, item: _HasMessage) -> None:
        if item.message and not item.message.isascii():
            item.message = UNENCODABLE_CHARACTER_PATTERN.sub("\N{REPLACEMENT CHARACTER}", item.message)

    def end_body_item(self, _: object, result: _HasMessage) -> None:
        self.log_message(result)

    end_test = end_suite = end_body_item
