"""Forwards a local loopback port to a node's port inside the lab's isolated network."""

from __future__ import annotations

import socket
import socketserver
import threading
from collections.abc import Callable
from contextlib import suppress

CONNECT_SECONDS = 3.0
CHUNK = 65536


class Forward(socketserver.ThreadingTCPServer):
    """Forwards every connection made to ``127.0.0.1:port``. Port 0 picks a free one, see `port`."""

    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, port: int, connect: Callable[[], socket.socket]) -> None:
        self.connect = connect
        super().__init__(("127.0.0.1", port), _RelayHandler)

    @property
    def port(self) -> int:
        return int(self.server_address[1])

    def start(self) -> None:
        threading.Thread(target=self.serve_forever, name="forward", daemon=True).start()


class _RelayHandler(socketserver.BaseRequestHandler):
    server: Forward

    def handle(self) -> None:
        """Forward in both directions until either side ends. A node that does not answer ends the connection."""
        try:
            beyond = self.server.connect()
        except OSError:
            return
        with beyond:
            back = threading.Thread(target=_relay, args=(beyond, self.request), daemon=True)
            back.start()
            _relay(self.request, beyond)
            back.join()


def _relay(source: socket.socket, target: socket.socket) -> None:
    """Copy until the source ends or either breaks, then close the target's input."""
    with suppress(OSError):
        while chunk := source.recv(CHUNK):
            target.sendall(chunk)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
