"""Forwards a local loopback port to a port on a node, like `ssh -L`."""

from __future__ import annotations

import logging
import select
import socket
import socketserver
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress

from sage_cluster.errors import SageError, SshError
from sage_cluster.ssh.pool import SshPool
from sage_cluster.ssh.target import Target
from sage_cluster.ssh.transport import CONNECTION_ERRORS

LOOPBACK_ADDRESS = "127.0.0.1"
CHUNK_BYTES = 65536
log = logging.getLogger(__name__)


class _TunnelServer(socketserver.ThreadingTCPServer):
    daemon_threads = True
    allow_reuse_address = True
    request_queue_size = 64


@contextmanager
def open_tunnel(
    pool: SshPool,
    target: Target,
    remote_address: tuple[str, int],
    port: int = 0,
    make_local_reply: Callable[[bytes], bytes] = lambda _: b"",
) -> Iterator[int]:
    """Forward a local port to ``remote_address`` through a node, and yield the local port number.

    If ``port`` is 0, a free port is chosen. Raises SshError.

    ``make_local_reply`` lets the caller answer a connection instead of forwarding it. The function receives the
    client's first bytes. It returns the reply to send, or empty bytes to forward the connection.
    """
    pool.get_connection(target).open_forwarded_channel(*remote_address).close()  # fail before any client connects
    shown_errors: set[str] = set()

    class Handler(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            try:
                with suppress(*CONNECTION_ERRORS):
                    first_chunk = self.request.recv(CHUNK_BYTES)
                    if local_reply := make_local_reply(first_chunk):
                        self.request.sendall(local_reply)
                    elif first_chunk:
                        with closing(pool.get_connection(target).open_forwarded_channel(*remote_address)) as channel:
                            channel.sendall(first_chunk)
                            _relay_data(self.request, channel)  # type: ignore[arg-type]  # a channel is used as a socket
            except SageError as error:
                if str(error) not in shown_errors:  # a client retries many times while the server restarts
                    shown_errors.add(str(error))
                    log.warning("%s", error)

    try:
        server = _TunnelServer((LOOPBACK_ADDRESS, port), Handler)
    except OSError as error:
        raise SshError(
            f"port {port} cannot be used: {error.strerror}", where=LOOPBACK_ADDRESS, fix="choose another with --port"
        ) from error
    with server:
        threading.Thread(target=server.serve_forever, args=(0.1,), name="tunnel", daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()


def _relay_data(client_socket: socket.socket, node_socket: socket.socket) -> None:
    """Copy data between two sockets in both directions until the node closes its connection."""
    source_and_sink_by_fd = {
        client_socket.fileno(): (client_socket, node_socket),
        node_socket.fileno(): (node_socket, client_socket),
    }
    poller = select.poll()
    for descriptor in source_and_sink_by_fd:
        poller.register(descriptor, select.POLLIN)
    while True:
        for descriptor, _ in poller.poll():
            source, sink = source_and_sink_by_fd[descriptor]
            if data := source.recv(CHUNK_BYTES):
                sink.sendall(data)
            elif source is node_socket:
                return
            else:
                poller.unregister(descriptor)
                node_socket.shutdown(socket.SHUT_WR)
