"""The controller's end of a program that serves many requests on a node. See `server.py`."""

from __future__ import annotations

import copy
import json
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Any, Protocol

from sage_cli.node_call import server
from sage_cli.node_call.packer import NodePackage, accepts_bytecode, encode_message
from sage_cli.waiting import Deadline

MAX_OUTPUT_CHARACTERS = 10_000_000
_READ_SECONDS = 1.0
_SERVER_PACKAGE = NodePackage(__package__)


class Stream(Protocol):
    """The input and output of a command on a node. Once it has ended, reading and sending raise an error."""

    def send(self, text: str) -> None: ...

    def read_lines(self, timeout: float) -> list[str]: ...

    def close(self) -> None: ...


@dataclass
class Output:
    """The lines that a request or the program itself has printed, and how a request has ended."""

    lines: list[str] = field(default_factory=list)
    is_accepted: bool = False
    status: int | None = None
    errors: str = ""
    is_late: bool = False
    _length: int = 0

    def add_line(self, line: str) -> None:
        self._length += len(line) + 1
        if self._length <= MAX_OUTPUT_CHARACTERS:  # a broken node may print without end
            self.lines.append(line)


class Program:
    """A loader that has been started on a node, and serves the functions of ``package``. It is thread-safe.

    ``prompt`` and ``prefix`` are the loader's arguments. Methods pass on the errors of the stream.
    """

    def __init__(self, stream: Stream, package: NodePackage, prompt: str, prefix: str, process_name: str) -> None:
        self.stream, self.prefix = stream, prefix
        self.own_output = Output()
        """The lines of login scripts and of the loader."""
        self._package, self._prompt, self._process_name = package, prompt, process_name
        self._prompt_line = ""
        self._sent_modules: set[str] = set()
        self._outputs: dict[int, Output] = {}
        self._numbers = count()
        self._send_lock, self._arrival = threading.Lock(), threading.Condition()
        self._is_reading = self._is_retired = False
        self._error: Exception | None = None

    def await_prompt(self, seconds: float) -> bool:
        """Return whether the loader has asked for its input within this time."""
        return self._await(lambda: bool(self._prompt_line), seconds)

    def reserve(self) -> int | None:
        """Return the number for a new request, or None if the program is retired. Pass it to `forget` in the end."""
        with self._arrival:
            if self._is_retired:
                return None
            self._outputs[number := next(self._numbers)] = Output()
        return number

    def request(
        self, number: int, functions: Sequence[Callable[..., object]], argument: object, timeout: float, idle: float
    ) -> None:
        """Send a request, which begins with its first input. If this fails, retire the program.

        The node ends the request after ``timeout`` seconds, and the program after ``idle`` seconds without any.
        """
        as_bytecode = accepts_bytecode(self._prompt_line)
        with self._send_lock:
            messages = []
            if not self._sent_modules:
                settings = {"name": self._process_name, "idle": idle}
                messages.append(_SERVER_PACKAGE.make_request([server.serve], settings, as_bytecode=as_bytecode))
            request: dict[str, Any] = self._package.make_request(
                functions, argument, as_bytecode=as_bytecode, known_modules=self._sent_modules
            )
            messages.append({**request, "number": number, "timeout": timeout, "idle": idle})
            self.stream.send("".join(map(encode_message, messages)))
            self._sent_modules.update(request["modules"])

    def await_acceptance(self, number: int, seconds: float) -> bool:
        return self._await(lambda: self._outputs[number].is_accepted, seconds)

    def give_input(self, number: int, text: str, *, is_last: bool) -> None:
        """Send text to a request's standard input. From the first call on, the request may have run."""
        with self._send_lock:
            self.stream.send(encode_message({"number": number, "input": text, "is_last": is_last}))

    def await_end(self, number: int, seconds: float, on_line: Callable[[str], None] | None = None) -> Output:
        """Return a request's output once it has ended, or without a status if the time is up."""
        output, deadline, shown = self._outputs[number], Deadline(seconds), 0

        def has_news() -> bool:
            return output.status is not None or (on_line is not None and len(output.lines) > shown)

        while self._await(has_news, deadline.remaining_seconds()):
            has_ended, lines = output.status is not None, output.lines[shown:]
            shown += len(lines)
            for line in lines if on_line else ():
                on_line(line)  # type: ignore[misc]
            if has_ended or deadline.has_expired():
                break
        return output

    def forget(self, number: int) -> None:
        """Drop a request whose output is of no more interest."""
        with self._arrival:
            self._outputs.pop(number, None)
        self._close_if_done()

    def retire(self) -> None:
        """Take no more requests, and end the program once the present ones are forgotten."""
        with self._arrival:
            self._is_retired = True
        self._close_if_done()

    def _close_if_done(self) -> None:
        if self._is_retired and not self._outputs:
            self.stream.close()

    def _await(self, is_done: Callable[[], bool], seconds: float) -> bool:
        """Wait for a condition. Whichever thread waits reads for all, so that a program needs no thread of its own."""
        deadline = Deadline(seconds)
        while True:
            with self._arrival:
                if is_done():
                    return True
                if self._error:
                    raise copy.copy(self._error) from self._error.__cause__
                if deadline.has_expired():
                    return False
                seconds = min(_READ_SECONDS, deadline.remaining_seconds())
                if self._is_reading:
                    self._arrival.wait(seconds)
                    continue
                self._is_reading = True
            self._read(seconds)

    def _read(self, seconds: float) -> None:
        lines: list[str] = []
        try:
            lines = self.stream.read_lines(seconds)
        except Exception as error:  # noqa: BLE001 - raised in every thread that waits
            self._error = error
        finally:
            with self._arrival:
                for line in lines:
                    self._take_line(line)
                self._is_reading = False
                self._arrival.notify_all()

    def _take_line(self, line: str) -> None:
        _, is_message, message = line.partition(self.prefix + server.MESSAGE_MARK)
        if not is_message:
            if not self._prompt_line and self._prompt in line:
                self._prompt_line = line
            else:
                self.own_output.add_line(line)
            return
        with suppress(ValueError, TypeError):  # the node's output is not trusted
            number, kind, text = message.split(" ", 2)
            _record_message(self._outputs, int(number), kind, text)


def _record_message(outputs: Mapping[int, Output], number: int, kind: str, text: str) -> None:
    if not (output := outputs.get(number)):
        return
    if kind == server.ACCEPTED:
        output.is_accepted = True
    elif kind == server.OUTPUT:
        output.add_line(text)
    elif kind == server.ENDED:
        status, errors, is_late = json.loads(text)
        output.errors, output.is_late, output.status = str(errors), bool(is_late), int(status)
