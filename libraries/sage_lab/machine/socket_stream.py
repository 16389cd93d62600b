"""Reads and writes lines on a socket whose other end is a command's input and output."""

from __future__ import annotations

import socket
from contextlib import suppress

_SEND_TIMEOUT_SECONDS = 30.0


class SocketStream:
    """A stream for `sage_cli.node_call.program`. Once the command has ended, its methods raise OSError."""

    def __init__(self, connection: socket.socket) -> None:
        self._sender, self._receiver = connection, connection.dup()  # each has its own timeout
        self._sender.settimeout(_SEND_TIMEOUT_SECONDS)
        self._partial_line = b""

    def send(self, text: str) -> None:
        self._sender.sendall(text.encode())

    def read_lines(self, timeout: float) -> list[str]:
        """Return the complete lines that arrive within ``timeout``. Raises ConnectionResetError at the output's end."""
        self._receiver.settimeout(max(timeout, 0.001))
        with suppress(TimeoutError):
            if not (chunk := self._receiver.recv(1 << 16)):
                raise ConnectionResetError("the command has ended")
            *lines, self._partial_line = (self._partial_line + chunk).split(b"\n")
            return [line.decode(errors="replace") for line in lines]
        return []

    def close(self) -> None:
        self._sender.close()
        self._receiver.close()
