"""A paramiko transport with a limit on its receive buffers. Callers can set the order of its host key algorithms."""

from __future__ import annotations

import logging
import socket
import struct
import weakref
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import cast

import paramiko
from cryptography.exceptions import InvalidSignature, InvalidTag
from paramiko.common import MSG_CHANNEL_CLOSE, MSG_CHANNEL_DATA, MSG_CHANNEL_EOF, MSG_CHANNEL_EXTENDED_DATA
from paramiko.packet import Packetizer

MAX_PACKET_BYTES = 256 * 1024  # OpenSSH's limit (PACKET_MAX_SIZE)
MAX_CHANNEL_BUFFER_BYTES = 4 * 1024 * 1024  # twice the offered window: only a peer that ignores it sends more
READ_AHEAD_BYTES = 2048

ChannelHandler = Callable[[paramiko.Channel, paramiko.Message], object]
CONNECTION_ERRORS = (
    OSError, EOFError, paramiko.SSHException,
    RuntimeError,  # a new thread cannot be started
    # paramiko lets these escape when it parses a malformed message.
    ValueError, LookupError, ArithmeticError, TypeError, AttributeError, AssertionError, struct.error, InvalidSignature,
    InvalidTag,
)  # fmt: skip
"""The exceptions that paramiko raises for a broken connection or a protocol violation."""

# Silence paramiko's log, which can print gigabytes of tracebacks. Its failures are raised as exceptions anyway.
_paramiko_log = logging.getLogger("paramiko")
if _paramiko_log.level == logging.NOTSET:
    _paramiko_log.setLevel(logging.CRITICAL)


def shut_down_socket(sock: socket.socket | paramiko.Channel) -> None:
    """Shut down a socket in both directions, so that blocked reads and writes end immediately."""
    with suppress(OSError):
        sock.shutdown(socket.SHUT_RDWR)


class ClientTransport(paramiko.Transport):
    """A client-side SSH transport.

    ``order_algorithms`` is a function that chooses which host key algorithms to request. It receives the supported
    algorithms, and must return them and their certificate variants in order of preference.
    """

    def __init__(self, sock: socket.socket, order_algorithms: Callable[[Sequence[str]], tuple[str, ...]]) -> None:
        super().__init__(sock)
        self._closed_remote_ids: set[bytes] = set()
        self.listeners: dict[paramiko.Channel, Callable[[], float]] = {}
        """Callbacks that the transport thread runs after each message and when the connection closes.

        Each callback returns the maximum number of seconds to wait before it is called again.
        """
        self.packetizer = _SizeLimitedPacketizer(sock, weakref.proxy(self))
        self.packetizer.set_log(self.logger)
        security_options = self.get_security_options()
        # The other ciphers need a MAC, which paramiko compares in Python.
        security_options.ciphers = sorted(security_options.ciphers, key=lambda name: "gcm" not in name)
        self._host_key_algorithms = order_algorithms(security_options.key_types)
        self._channel_handler_table: dict[int, ChannelHandler] = {
            **paramiko.Transport._channel_handler_table,  # type: ignore[attr-defined]
            MSG_CHANNEL_DATA: _with_buffer_limit(paramiko.Channel._feed),  # type: ignore[attr-defined]
            MSG_CHANNEL_EXTENDED_DATA: _with_buffer_limit(paramiko.Channel._feed_extended),  # type: ignore[attr-defined]
        }

    @property
    def preferred_keys(self) -> tuple[str, ...]:
        """The host key algorithms in order of preference."""
        return self._host_key_algorithms

    def run(self) -> None:
        """Process SSH messages until the connection closes, then call each callback in ``listeners`` one last time."""
        super().run()
        for listener in list(self.listeners.values()):
            listener()
        self._break_reference_cycles()

    def _send_message(self, data: paramiko.Message) -> None:
        """Drop input for a channel that was closed after the message was made. sshd would end the whole connection."""
        payload = data.asbytes()
        kind, remote_id = payload[0], payload[1:5]
        if kind == MSG_CHANNEL_CLOSE:
            self._closed_remote_ids.add(remote_id)
        if kind not in {MSG_CHANNEL_DATA, MSG_CHANNEL_EOF} or remote_id not in self._closed_remote_ids:
            super()._send_message(data)  # type: ignore[misc]

    def _send_user_message(self, data: paramiko.Message) -> None:
        """Give the connection up if a key exchange has stalled. Each later message would wait as long again."""
        try:
            super()._send_user_message(data)  # type: ignore[misc]
        except paramiko.SSHException:
            shut_down_socket(self.sock)
            raise

    def _parse_channel_open_success(self, m: paramiko.Message) -> None:
        self._closed_remote_ids.discard(m.asbytes()[4:8])  # sshd uses an id again
        super()._parse_channel_open_success(m)  # type: ignore[misc]

    def _break_reference_cycles(self) -> None:
        """Break reference cycles, so that a closed connection is freed immediately.

        An idle process may not run a full garbage collection for hours.
        """
        self.listeners.clear()
        self._handler_table.clear()  # type: ignore[attr-defined]
        self.kex_engine = None
        if error := self.saved_exception:
            error.__traceback__ = error.__context__ = error.__cause__ = None

    def call_listeners(self) -> None:
        """Call each callback in ``listeners``, and set the socket's timeout so that the next calls are on time.

        Each callback returns the maximum number of seconds until its next call. The smallest value becomes the timeout.
        """
        # During a key exchange, sending blocks until this thread has finished it, so a listener could deadlock.
        if self.listeners and self.clear_to_send.is_set():
            seconds_until_next_call = min(listener() for listener in list(self.listeners.values()))
            if seconds_until_next_call != self.sock.gettimeout():  # setting it is a system call
                self.sock.settimeout(seconds_until_next_call)


class _BufferedSocket:
    """A socket wrapper that buffers reads.

    paramiko reads each packet in two parts. With the buffer, both parts need only one system call.
    """

    def __init__(self, sock: socket.socket) -> None:
        self._sock = sock
        self._buffer = b""
        self.send, self.close = sock.send, sock.close

    def recv(self, size: int) -> bytes:
        data = self._buffer or self._sock.recv(max(size, READ_AHEAD_BYTES))
        self._buffer = data[size:]
        return data[:size]


class _SizeLimitedPacketizer(Packetizer):
    def __init__(self, sock: socket.socket, transport: ClientTransport) -> None:
        super().__init__(cast(socket.socket, _BufferedSocket(sock)))
        self._transport = transport

    def start_handshake(self, timeout: float) -> None:
        """Do nothing, which disables paramiko's handshake timer.

        The timer would keep this object in memory, and a watchdog already enforces the handshake timeout.
        """

    def read_message(self) -> tuple[int, paramiko.Message]:
        """Call the transport's listeners, then read the next SSH message."""
        self._transport.call_listeners()
        return super().read_message()

    def _check_keepalive(self) -> None:
        """Send a keepalive if one is due, then call the listeners. paramiko calls this on every socket timeout."""
        super()._check_keepalive()  # type: ignore[misc]
        self._transport.call_listeners()

    def read_all(self, n: int, check_rekey: bool = False) -> bytes:
        if n > MAX_PACKET_BYTES:
            raise paramiko.SSHException(f"a packet of {n} bytes, at most {MAX_PACKET_BYTES} are allowed")
        return bytes(super().read_all(n, check_rekey))


def _with_buffer_limit(data_handler: ChannelHandler) -> ChannelHandler:
    def handle_data_with_limit(channel: paramiko.Channel, message: paramiko.Message) -> None:
        if len(channel.in_buffer) + len(channel.in_stderr_buffer) > MAX_CHANNEL_BUFFER_BYTES:
            raise paramiko.SSHException("the node sends more than it was given room for")
        data_handler(channel, message)

    return handle_data_with_limit
