"""Keeps the secrets of the cluster's configuration out of log messages and failure messages."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

from robot import running

from sage_harness.observers.masked_configuration import MaskedConfiguration
from sage_harness.redaction import redact, register_secret

if TYPE_CHECKING:
    from sage_harness.context import Context


class _HasMessage(Protocol):
    message: str


class SecretMaskListener:
    """Masks what the evidence masks, because a failed command or a node's log can quote any setting.

    Text that stands in the suite is not secret, so a failed check can still show it. Register this listener after
    those that write a test's message, and before those that save it.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context
        self._configuration = b""
        self._steps: set[str] = set()

    def start_keyword(self, step: running.Keyword, _: object) -> None:
        self._register_secrets()
        self._steps.update(map(str, step.args))

    def log_message(self, item: _HasMessage) -> None:
        if item.message:
            self._register_secrets()
            item.message = redact(item.message)

    def end_body_item(self, _: object, result: _HasMessage) -> None:
        self.log_message(result)

    end_test = end_suite = end_body_item

    def _register_secrets(self) -> None:
        if not self._context.has_lab:
            return
        path = self._context.lab.config_path
        with suppress(OSError):  # a test may remove the file
            if (configuration := path.read_bytes()) != self._configuration:
                self._configuration = configuration
                for secret in MaskedConfiguration(path).secrets:
                    if not any(secret in step for step in self._steps):
                        register_secret(secret)
