"""An SSH channel as an ordinary socket. Nothing listens, so no other user of this machine can use the tunnel."""

from __future__ import annotations

import select
import socket
import threading
from contextlib import suppress

import paramiko

THREAD_NAME = "ssh-tunnel"
_CHUNK = 65536
_BROKEN = (OSError, EOFError, paramiko.SSHException)


def as_socket(channel: paramiko.Channel) -> socket.socket:
    """A socket that is connected to the channel. Closing it closes the channel and ends the relay's two threads."""
    near, far = socket.socketpair()
    threading.Thread(target=_relay, args=(far, channel), name=THREAD_NAME, daemon=True).start()
    return near


def _relay(far: socket.socket, channel: paramiko.Channel) -> None:
    incoming = threading.Thread(target=_copy, args=(channel, far), name=THREAD_NAME, daemon=True)
    with far:
        incoming.start()
        _copy(far, channel)
        # Wait for a full close: a half-closed caller still reads, but a closed one must not wait on a silent server.
        hangup = select.poll()
        hangup.register(far, select.POLLHUP)
        hangup.poll()
        with suppress(*_BROKEN):
            channel.close()
        incoming.join()


def _copy(source: socket.socket | paramiko.Channel, target: socket.socket | paramiko.Channel) -> None:
    """Copy until the source ends or either side breaks, then pass on the end of the stream."""
    with suppress(*_BROKEN):
        while chunk := source.recv(_CHUNK):
            target.sendall(chunk)
    with suppress(*_BROKEN):
        target.shutdown(socket.SHUT_WR)
