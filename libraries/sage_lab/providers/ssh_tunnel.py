"""Wraps an SSH channel in an ordinary socket. No local port is opened, so other users cannot use the tunnel."""

from __future__ import annotations

import select
import socket
import threading
from contextlib import suppress

import paramiko

RELAY_THREAD_NAME = "ssh-tunnel"
_RELAY_BUFFER_BYTES = 65536
_CONNECTION_ERRORS = (OSError, EOFError, paramiko.SSHException)


def wrap_channel_in_socket(channel: paramiko.Channel) -> socket.socket:
    """Return a socket that relays data to and from an SSH channel.

    Closing the socket also closes the channel and stops the two relay threads.
    """
    caller_socket, relay_socket = socket.socketpair()
    threading.Thread(target=_relay_data, args=(relay_socket, channel), name=RELAY_THREAD_NAME, daemon=True).start()
    return caller_socket


def _relay_data(relay_socket: socket.socket, channel: paramiko.Channel) -> None:
    receiver_thread = threading.Thread(
        target=_copy_stream, args=(channel, relay_socket), name=RELAY_THREAD_NAME, daemon=True
    )
    with relay_socket:
        receiver_thread.start()
        _copy_stream(relay_socket, channel)
        # Wait until the caller has fully closed its socket: after a half-close it still reads. Then close the channel,
        # so that a silent server cannot keep the relay waiting.
        hangup_poller = select.poll()
        hangup_poller.register(relay_socket, select.POLLHUP)
        hangup_poller.poll()
        with suppress(*_CONNECTION_ERRORS):
            channel.close()
        receiver_thread.join()


def _copy_stream(source: socket.socket | paramiko.Channel, target: socket.socket | paramiko.Channel) -> None:
    """Copy data from ``source`` to ``target`` until EOF or an error, then shut ``target`` down for writing."""
    with suppress(*_CONNECTION_ERRORS):
        while chunk := source.recv(_RELAY_BUFFER_BYTES):
            target.sendall(chunk)
    with suppress(*_CONNECTION_ERRORS):
        target.shutdown(socket.SHUT_WR)
