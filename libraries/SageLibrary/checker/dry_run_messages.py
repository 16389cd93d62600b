"""Print Robot's errors and warnings during a dry run, in which Robot's own console output is turned off."""

from __future__ import annotations

from datetime import datetime

import click
from robot import result


class MessagePrinter:
    """A Robot listener that prints each error or warning once, such as a failed import."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        self.has_errors = False
        self.warning_count = 0
        self._printed_messages: set[str] = set()
        self._suites_parsed_at = datetime.min

    def mark_suites_parsed(self) -> None:
        """Record that Robot has finished parsing the suites. Earlier messages will not be printed.

        This avoids duplicates: Robot prints parsing errors itself, and later also sends them to this listener.
        """
        self._suites_parsed_at = datetime.now()

    def message(self, message: result.Message) -> None:
        self.has_errors |= message.level == "ERROR"
        is_not_yet_printed = message.message not in self._printed_messages and not (
            message.timestamp and message.timestamp < self._suites_parsed_at
        )
        if message.level in {"ERROR", "WARN"} and is_not_yet_printed:
            self._printed_messages.add(message.message)
            self.warning_count += message.level == "WARN"
            click.echo(f"[ {message.level} ] {message.message}", err=True)
