"""Exchanges JSON lines and raw bytes with the controller over standard input and output during a deployment."""

from __future__ import annotations

import errno
import json
import os
import select
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from functools import wraps
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.store import DeployError

if TYPE_CHECKING:
    from typing import Any, TypeVar

    from sage_cluster.on_node.protocol import ControllerDeployMessage, DeployMessage

    Spec = TypeVar("Spec", bound=Mapping[str, Any])
    Answer = TypeVar("Answer")

RECEIVE_TIMEOUT_SECONDS = 20.0
HEARTBEAT_INTERVAL_SECONDS = 2.0
CHUNK_BYTES = 1 << 16
EOF_CHARACTER = b"\x04"
"""The EOF character that the controller sends to unblock login scripts. A surplus one may reach this program."""


class Channel:
    """A message connection to the controller over standard input and output.

    Each outgoing line starts with ``line_prefix``, to distinguish it from other output. The controller counts as
    disconnected if it sends nothing for RECEIVE_TIMEOUT_SECONDS.
    """

    def __init__(self, line_prefix: str) -> None:
        self._line_prefix = line_prefix
        self._buffer = bytearray()
        self._write_lock = threading.Lock()

    def receive(self, timeout_seconds: float | None = RECEIVE_TIMEOUT_SECONDS) -> ControllerDeployMessage:
        """Read the next message, waiting without a limit if ``timeout_seconds`` is None.

        Raises DeployError if the controller has disconnected, or has been silent for ``timeout_seconds``.
        """
        search_offset = 0
        while (newline_index := self._buffer.find(b"\n", search_offset)) < 0:
            search_offset = len(self._buffer)
            self._buffer += _read_stdin(CHUNK_BYTES, timeout_seconds)
        message: ControllerDeployMessage = json.loads(
            self._take_from_buffer(newline_index + 1).lstrip(EOF_CHARACTER).decode()
        )
        return message

    def read_chunks(self, length: int) -> Iterator[bytes]:
        """Read the next ``length`` bytes from the controller, and yield them in chunks.

        Raises DeployError if the controller disconnects or stops sending.
        """
        while length:
            chunk = self._take_from_buffer(length) or _read_stdin(min(length, CHUNK_BYTES), RECEIVE_TIMEOUT_SECONDS)
            length -= len(chunk)
            yield chunk

    def _take_from_buffer(self, max_bytes: int) -> bytes:
        data = bytes(self._buffer[:max_bytes])
        del self._buffer[:max_bytes]
        return data

    def send(self, message: DeployMessage) -> None:
        line = f"{self._line_prefix}{json.dumps(message)}\n".encode()
        with self._write_lock:
            while line:
                line = line[os.write(1, line) :]

    @contextmanager
    def send_heartbeats_in_background(self) -> Iterator[None]:
        stop_event = threading.Event()

        def send_heartbeats() -> None:
            while not stop_event.wait(HEARTBEAT_INTERVAL_SECONDS):
                try:
                    self.send({"heartbeat": True})
                except OSError:
                    return

        self.send({"heartbeat": True})
        thread = threading.Thread(target=send_heartbeats, daemon=True)
        thread.start()
        try:
            yield
        finally:
            stop_event.set()
            thread.join()


def _read_stdin(max_bytes: int, timeout_seconds: float | None) -> bytes:
    readable_fds, _, _ = select.select([0], [], [], timeout_seconds)
    if not readable_fds:
        raise DeployError(f"the controller was silent for {timeout_seconds:g} s, so this deployment ended")
    chunk = os.read(0, max_bytes)
    if not chunk:
        raise DeployError("the controller disconnected, so this deployment ended")
    return chunk


def inject_channel(command: Callable[[Spec, Channel], Answer]) -> Callable[[Spec], Answer]:
    """Decorate a command so that it receives a Channel to the controller as its second argument.

    An OSError from the command is converted to a DeployError.
    """

    @wraps(command)
    def run_with_channel(spec: Spec) -> Answer:
        channel = Channel(spec["message_frame"])
        try:
            with channel.send_heartbeats_in_background():
                first_message = (
                    channel.receive()
                )  # This fails if the controller timed out and left. It may have begun another session since.
                spec_with_env: Any = {**spec, "env": first_message.get("env", {})}
                return command(spec_with_env, channel)
        except OSError as error:
            if error.errno in (errno.ENOSPC, errno.EDQUOT):
                problem = f"the disk is full ({error.filename or error.strerror}); make room"
            else:
                problem = f"{error.filename or 'this node'}: {error.strerror or error}"
            raise DeployError(problem) from error

    return run_with_channel
