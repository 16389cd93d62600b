"""Forwards a local loopback port to a node's port inside the lab's isolated network."""

from __future__ import annotations

import socket
import socketserver
import threading
from collections.abc import Callable
from contextlib import suppress

from sage_test.live.own_user import OwnUserServer

CONNECT_TIMEOUT_SECONDS = 3.0
CHUNK_BYTES = 65536


class PortForwarder(OwnUserServer, socketserver.ThreadingTCPServer):
    """A TCP proxy on ``127.0.0.1`` that forwards each connection to a socket opened by ``connect_upstream``.

    If ``port`` is 0, a free port is chosen. The property `port` returns the port in use.
    """

    daemon_threads = True
    allow_reuse_address = True

    def __init__(self, port: int, connect_upstream: Callable[[], socket.socket]) -> None:
        self.connect_upstream = connect_upstream
        super().__init__(("127.0.0.1", port), _RelayHandler)

    @property
    def port(self) -> int:
        return int(self.server_address[1])

    def start(self) -> None:
        threading.Thread(target=self.serve_forever, name="forward", daemon=True).start()


class _RelayHandler(socketserver.BaseRequestHandler):
    server: PortForwarder

    def handle(self) -> None:
        """Relay data between the client and the node until the connection ends.

        If the node does not answer, the client's connection is closed.
        """
        try:
            upstream_socket = self.server.connect_upstream()
        except OSError:
            return
        with upstream_socket:
            response_relay_thread = threading.Thread(
                target=_relay_bytes, args=(upstream_socket, self.request), daemon=True
            )
            response_relay_thread.start()
            _relay_bytes(self.request, upstream_socket)
            response_relay_thread.join()


def _relay_bytes(source: socket.socket, target: socket.socket) -> None:
    """Copy data until the source closes or either socket fails, then send EOF to the target."""
    with suppress(OSError):
        while chunk := source.recv(CHUNK_BYTES):
            target.sendall(chunk)
    with suppress(OSError):
        target.shutdown(socket.SHUT_WR)
