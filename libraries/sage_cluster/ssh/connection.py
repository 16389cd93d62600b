"""Runs commands with timeouts over an SSH connection to one node.

Some paramiko calls have no timeout, so `sage_cluster.ssh.watchdog` interrupts them by shutting down the connection. The
shutdown does no harm, because a connection that has stopped responding is already unusable.
"""

from __future__ import annotations

import codecs
import contextlib
import errno
import select
import shlex
import socket
import threading
import time
import weakref
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

import paramiko
from paramiko.common import OPEN_FAILED_ADMINISTRATIVELY_PROHIBITED

from sage_cli.waiting import Deadline
from sage_cluster.errors import CommandTimeoutError, ConnectionLostError, StaleConnectionError
from sage_cluster.ssh.target import Target
from sage_cluster.ssh.text import escape_control_characters
from sage_cluster.ssh.transport import CONNECTION_ERRORS, ClientTransport, shut_down_socket
from sage_cluster.ssh.watchdog import call_on_timeout

COMMAND_TIMEOUT_GRACE_SECONDS = 5.0
TRAILING_OUTPUT_WAIT_SECONDS = 1.0
FIRST_OUTPUT_TIMEOUT_SECONDS = 10.0
CTRL_D = "\x04"
"""The Ctrl-D character. It signals end of file to a program that reads a terminal, without closing the terminal."""
RETRY_INTERVAL_SECONDS = 0.5
CLOSED_SESSION_LINGER_SECONDS, CLOSED_SESSION_POLL_SECONDS = 1.0, 0.02
MAX_SESSIONS_PER_CONNECTION = 8  # sshd allows 10 (MaxSessions in sshd_config(5))
MAX_OUTPUT_BYTES = 10_000_000
MAX_LINE_BYTES = 10_000_000
MAX_ERROR_BYTES = 2000
KILLED_EXIT_STATUS = -1  # paramiko's exit status for a command killed by a signal, or whose connection broke
GENERIC_CHANNEL_ERROR_MESSAGE = "Unable to open channel."
"""The message that paramiko uses when a channel fails to open and the reason is unavailable.

This also happens when another thread has already consumed the reason.
"""
TIMEOUT_EXIT_STATUSES = (124, 137, KILLED_EXIT_STATUS)
"""The exit statuses of timeout(1) when the time limit is reached.

The status is 124 after SIGTERM. The other two occur after SIGKILL, which also kills timeout(1) itself.
"""
UNREACHABLE_ERRNOS = {errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ETIMEDOUT, errno.EHOSTDOWN}
"""The error numbers for a host that does not answer. Which one occurs depends on timing."""


@dataclass(frozen=True)
class CommandResult:
    """The result of a remote command.

    ``returncode`` is -1 if a signal killed the command. ``truncated`` is true if its output exceeded MAX_OUTPUT_BYTES.
    """

    returncode: int
    stdout: str
    stderr: str
    elapsed: float
    truncated: bool = False


class SshConnection:
    """An authenticated SSH connection that can run several commands at once. Create it with `open_connection`."""

    def __init__(self, target: Target, transport: ClientTransport, answer_timeout: float) -> None:
        """Wrap an authenticated transport. ``answer_timeout`` is the timeout for SSH requests, in seconds."""
        self.target = target
        self.answer_timeout = answer_timeout
        self._transport = transport
        self._session_limiter = _SessionLimiter()
        self._streams: weakref.WeakSet[SshStream] = weakref.WeakSet()
        self.needs_terminal = False
        """Whether a login script reads standard input, so that streams need a pseudo-terminal."""

    @property
    def is_open(self) -> bool:
        return self._transport.is_active()

    @property
    def peer_address(self) -> str:
        return str(self._transport.getpeername()[0])

    @property
    def user(self) -> str:
        return str(self._transport.get_username())

    @property
    def host_key(self) -> str:
        """The node's verified host key in known_hosts format: the key type, then the base64 data."""
        key = self._transport.get_remote_server_key()
        return f"{key.get_name()} {key.get_base64()}"

    def open_forwarded_channel(self, host: str, port: int) -> paramiko.Channel:
        """Open a forwarded TCP connection from the node to ``host`` and ``port``. Raises ConnectionLostError."""
        try:
            return self._transport.open_channel(
                "direct-tcpip", (host, port), ("127.0.0.1", 0), timeout=self.answer_timeout
            )
        except CONNECTION_ERRORS as error:
            if isinstance(error, paramiko.ChannelException) and error.code == OPEN_FAILED_ADMINISTRATIVELY_PROHIBITED:
                raise ConnectionLostError(
                    f"sshd does not allow forwarding to {host}:{port}",
                    where=str(self.target),
                    fix="set AllowTcpForwarding to yes or local there, and check PermitOpen and the key's options",
                ) from error
            raise ConnectionLostError(
                f"no connection is forwarded to {host}:{port}: {escape_control_characters(str(error))}",
                where=str(self.target),
                fix="check that the port is open there, and that its sshd has AllowTcpForwarding",
            ) from error

    def refuses_new_connections(self, timeout: float) -> bool:
        """Return whether the SSH server refuses a new TCP connection. Wait at most ``timeout`` seconds.

        Always return False if this connection uses a proxy, because a refusal cannot be detected through a proxy.
        """
        if not isinstance(sock := self._transport.sock, socket.socket) or sock.family == socket.AF_UNIX:
            return False
        try:
            with socket.create_connection(sock.getpeername()[:2], timeout):
                return False
        except ConnectionRefusedError:
            return True
        except OSError:
            return False

    def close(self) -> None:
        """Close the connection. Running commands fail with ConnectionLostError."""
        self.abort()  # the transport thread notices an abort at once, but a close only when it wakes up
        self._transport.close()

    def abort(self) -> None:
        """Shut down the socket immediately. Any call that is using the connection fails."""
        shut_down_socket(self._transport.sock)

    def run(
        self,
        argv: Sequence[str],
        *,
        timeout: float,
        stdin: str | Iterable[bytes] = "",
        on_output: Callable[[str], None] | None = None,
    ) -> CommandResult:
        """Run a command, wait for it to exit, and return its result.

        ``on_output`` receives standard output as it arrives. The node also enforces ``timeout`` with timeout(1), so the
        command ends even if the connection breaks.

        Raises CommandTimeoutError or ConnectionLostError. Raises StaleConnectionError if the command was never started.
        """
        deadline, is_refused_while_idle = Deadline(timeout), False
        while not deadline.has_expired() and self._session_limiter.acquire(deadline.remaining_seconds()):
            try:
                return self._run(argv, timeout, stdin, on_output)
            except SessionRefusedError:
                if any(stream.is_open for stream in self._streams):  # no wait would end a stream
                    raise
                # Give up only after two refusals with no other command running: the server may not yet have noticed
                # that the last other session ended.
                was_refused_while_idle, is_refused_while_idle = (
                    is_refused_while_idle,
                    not self._session_limiter.wait_for_other_command(RETRY_INTERVAL_SECONDS),
                )
                if was_refused_while_idle and is_refused_while_idle:
                    raise
            finally:
                self._session_limiter.release()
        raise self._make_timeout_error(
            argv, timeout, "it did not begin: others run, and the node allows no more at once"
        )

    def _run(
        self, argv: Sequence[str], timeout: float, stdin: str | Iterable[bytes], on_output: Callable[[str], None] | None
    ) -> CommandResult:
        start_time = time.monotonic()
        argv_with_timeout = ("timeout", "--kill-after=2", f"{timeout:g}", *argv)
        with call_on_timeout(timeout + COMMAND_TIMEOUT_GRACE_SECONDS + 1, self.abort) as watchdog:
            channel = self._open_channel(timeout)
            channel.settimeout(timeout)
            try:
                channel.exec_command(shlex.join(argv_with_timeout).encode())
                _send_stdin(channel, stdin)
                channel.shutdown_write()
                reader = _OutputReader(channel, start_time + timeout + COMMAND_TIMEOUT_GRACE_SECONDS, on_output)
                has_exited = reader.read_until_exit()
                # A closing connection gives the same status as a signal. A keepalive request tells them apart.
                if has_exited and channel.exit_status == KILLED_EXIT_STATUS:
                    self._transport.global_request("keepalive@openssh.com")
            except CONNECTION_ERRORS as error:
                if watchdog.has_fired:
                    raise self._make_timeout_error(
                        argv, timeout, "the node did not answer the request to run it"
                    ) from error
                raise self.make_connection_lost_error(error) from error
            finally:
                with contextlib.suppress(*CONNECTION_ERRORS):
                    channel.close()
        elapsed_seconds = time.monotonic() - start_time
        returncode = channel.recv_exit_status() if has_exited and channel.exit_status_ready() else None
        # A command may also exit with these statuses itself.
        if not has_exited or (returncode in TIMEOUT_EXIT_STATUSES and elapsed_seconds >= timeout and self.is_open):
            raise self._make_timeout_error(argv, timeout, f"last output: {reader.format_last_line()}")
        if returncode is None or (returncode == KILLED_EXIT_STATUS and not self.is_open):
            raise self.make_connection_lost_error("the connection closed before the command ended")
        return CommandResult(
            returncode, reader.get_text("stdout"), reader.get_text("stderr"), elapsed_seconds, reader.is_truncated
        )

    def start_stream(self, argv: Sequence[str], marker: str) -> SshStream:
        """Start a long-running command, and return a stream for its input and output.

        The command's first line of output must contain ``marker``. If that line does not arrive, a login script may be
        waiting for standard input. The command is then restarted with a pseudo-terminal, and Ctrl-D is sent to unblock
        the script. Because the command may start twice, it must not change anything before it receives input.

        Raises ConnectionLostError or CommandTimeoutError.
        """
        for use_terminal in (True,) if self.needs_terminal else (False, True):
            stream = self.open_stream(argv, self.answer_timeout, use_terminal=use_terminal)
            if stream.wait_for_marker(marker, FIRST_OUTPUT_TIMEOUT_SECONDS, CTRL_D if use_terminal else ""):
                self.needs_terminal = use_terminal
                return stream
            stream.close()
        raise CommandTimeoutError(
            f"'{shlex.join(argv)[:200]}' sent no output within {FIRST_OUTPUT_TIMEOUT_SECONDS:g} s",
            where=str(self.target),
            fix="check what this user's login scripts wait for there, and the node's load",
        )

    def open_stream(self, argv: Sequence[str], timeout: float, *, use_terminal: bool = False) -> SshStream:
        """Start a lasting command within ``timeout`` seconds, and return its stream. Raises ConnectionLostError."""
        # For sshd, a session that has just been closed still counts for a moment. A loop, because tenacity's
        # reference cycle would keep the connection in memory.
        deadline = Deadline(CLOSED_SESSION_LINGER_SECONDS)
        while True:
            try:
                return self._open_stream(argv, timeout, use_terminal)
            except SessionRefusedError:
                if deadline.has_expired() or any(stream.is_open for stream in self._streams):
                    raise
            self._session_limiter.wait_for_other_command(CLOSED_SESSION_POLL_SECONDS)

    def _open_stream(self, argv: Sequence[str], timeout: float, use_terminal: bool) -> SshStream:
        with call_on_timeout(timeout + 1, self.abort):
            channel = self._open_channel(timeout)
            try:
                if use_terminal:
                    channel.get_pty("dumb")
                channel.exec_command(shlex.join(argv).encode())
            except CONNECTION_ERRORS as error:
                raise self.make_connection_lost_error(error) from error
        stream = SshStream(self, channel, self._transport, timeout)
        self._streams = weakref.WeakSet([*self._streams, stream])  # a copy, since other threads iterate
        return stream

    def _make_timeout_error(self, argv: Sequence[str], timeout: float, problem: str) -> CommandTimeoutError:
        return CommandTimeoutError(
            f"'{shlex.join(argv)[:200]}' did not end within {timeout:g} s; {problem}",
            where=str(self.target),
            fix="check the node's load and network, or allow more time (ssh.command_timeout)",
        )

    def _open_channel(self, timeout: float) -> paramiko.Channel:
        try:
            return self._transport.open_session(timeout=timeout)
        except CONNECTION_ERRORS as error:
            # If several channels are refused at once, paramiko gives the reason to only one.
            is_session_refused = isinstance(error, paramiko.ChannelException) or (
                str(error) == GENERIC_CHANNEL_ERROR_MESSAGE and self.is_open
            )
            if is_session_refused:
                raise SessionRefusedError(
                    "sshd refuses to open a session",
                    where=str(self.target),
                    fix="see MaxSessions in its configuration, and its log",
                ) from error
            raise self.make_connection_lost_error(error, StaleConnectionError) from error

    def make_connection_lost_error(
        self, reason: object, error_class: type[ConnectionLostError] = ConnectionLostError
    ) -> ConnectionLostError:
        problem = "the connection broke"
        if isinstance(reason, OSError) and reason.errno in UNREACHABLE_ERRNOS:
            problem = "the node does not answer"
        return error_class(
            f"{problem}: {escape_control_characters(str(reason)) or type(reason).__name__}",
            where=str(self.target),
            fix="check that the node is up and reachable, then try again",
        )


def _send_stdin(channel: paramiko.Channel, stdin: str | Iterable[bytes]) -> None:
    try:
        for chunk in [stdin.encode()] if isinstance(stdin, str) else stdin:
            channel.sendall(chunk)
    except OSError:
        if channel.exit_status <= 0:  # A positive status means that the command failed early; its output says why.
            raise


class SessionRefusedError(StaleConnectionError):
    """The SSH server refused to open another session, although the connection still works."""


class _SessionLimiter:
    """Counts and limits the concurrent SSH sessions on one connection."""

    def __init__(self) -> None:
        self._open_session_count = 0
        self._session_ended = threading.Condition()

    def acquire(self, timeout: float) -> bool:
        """Acquire a session slot, waiting up to ``timeout`` seconds. Return whether a slot was acquired."""
        with self._session_ended:
            if not self._session_ended.wait_for(
                lambda: self._open_session_count < MAX_SESSIONS_PER_CONNECTION, timeout
            ):
                return False
            self._open_session_count += 1
            return True

    def release(self) -> None:
        with self._session_ended:
            self._open_session_count -= 1
            self._session_ended.notify_all()

    def wait_for_other_command(self, timeout_seconds: float) -> bool:
        """Wait up to ``timeout_seconds`` for another command on this connection to finish.

        Return whether any command besides the caller's own was running when the wait began.
        """
        with self._session_ended:
            has_other_commands = self._open_session_count > 1
            self._session_ended.wait(timeout_seconds)
            return has_other_commands


class SshStream:
    """A long-running command with line-based input and output. Closing the stream ends the command's input."""

    def __init__(
        self, connection: SshConnection, channel: paramiko.Channel, transport: ClientTransport, send_timeout: float
    ) -> None:
        self.first_line = ""
        """The line that `wait_for_marker` has found."""
        self._send_timeout = max(send_timeout, connection.answer_timeout)
        self._errors, self._arrival = b"", threading.Event()
        channel.in_buffer.set_event(self._arrival)
        self._connection = connection
        self._channel = channel
        self._transport = transport
        self._partial_line_chunks: list[bytes] = []
        self._partial_line_bytes = 0
        self._pending_lines: list[str] = []

    @property
    def is_open(self) -> bool:
        return not self._channel.closed

    def wait_for_marker(self, marker: str, timeout_seconds: float, repeated_input: str) -> bool:
        """Wait for a line that contains ``marker``. Returns False on timeout.

        The next call to `read_lines` returns the matching line. Lines without the marker are discarded during the wait.

        ``repeated_input``, such as Ctrl-D, is sent at intervals to unblock a login script that is reading input.
        """
        deadline = Deadline(timeout_seconds)
        while not deadline.has_expired():
            if repeated_input:
                self.send(repeated_input)
            self._pending_lines = [
                line
                for line in self.read_lines(min(RETRY_INTERVAL_SECONDS, deadline.remaining_seconds()))
                if marker in line
            ]
            if self._pending_lines:
                self.first_line = self._pending_lines[0]
                return True
        return False

    def add_listener(self, listener: Callable[[], float]) -> threading.Thread:
        """Register a callback to run in the connection's thread, and return that thread.

        ``listener`` is called when data arrives and when the connection closes. The listener must return the maximum
        number of seconds until its next call.
        """
        self._transport.listeners[self._channel] = listener
        return self._transport

    def is_readable(self) -> bool:
        """Return whether output has arrived or the stream has ended. If so, `read_lines` will not block."""
        channel = self._channel
        return bool(self._pending_lines or channel.recv_ready() or channel.eof_received or channel.closed)

    def send(self, text: str | bytes) -> None:
        """Write to the command's standard input. Raises ConnectionLostError."""
        self._channel.settimeout(self._send_timeout)
        try:
            with self._abort_on_timeout(self._send_timeout):
                self._channel.sendall(text.encode() if isinstance(text, str) else text)
        except CONNECTION_ERRORS as error:
            raise self._connection.make_connection_lost_error(error) from error

    def end_input(self) -> None:
        """Close the command's standard input. A broken connection is left to the next read."""
        with contextlib.suppress(*CONNECTION_ERRORS), self._abort_on_timeout(0.0):
            self._channel.shutdown_write()

    def get_result(self, stdout: str) -> CommandResult | None:
        """Return the result of a command whose stream has ended, or None if the connection has broken instead."""
        self._channel.status_event.wait(TRAILING_OUTPUT_WAIT_SECONDS)
        if not self._channel.exit_status_ready():
            return None
        if self._channel.exit_status == KILLED_EXIT_STATUS:  # as after a signal, so a keepalive has to tell them apart
            with contextlib.suppress(*CONNECTION_ERRORS), self._abort_on_timeout(0.0):
                self._transport.global_request("keepalive@openssh.com")
            if not self._connection.is_open:
                return None
        return CommandResult(self._channel.exit_status, stdout, self._read_errors(), 0.0)

    def _read_errors(self) -> str:
        while self._channel.recv_stderr_ready():
            self._errors = (self._errors + self._channel.recv_stderr(65536))[-MAX_ERROR_BYTES:]
        return self._errors.decode(errors="replace")

    def upload(self, data: bytes, deadline: Deadline, idle_timeout: float) -> None:
        """Write data to a command that may be slow to read it.

        A blocked write is retried until ``deadline``. The upload fails earlier if the command neither reads input nor
        produces output for ``idle_timeout`` seconds (or the connection's ``answer_timeout``, if that is longer). Raises
        ConnectionLostError.
        """
        send_timeout_seconds = max(idle_timeout, self._connection.answer_timeout)
        self._channel.settimeout(send_timeout_seconds)
        while data:
            initial_output_byte_count = len(self._channel.in_buffer)
            try:
                with self._abort_on_timeout(send_timeout_seconds):
                    bytes_sent = self._channel.send(data)
            except CONNECTION_ERRORS as error:
                is_still_producing_output = (
                    isinstance(error, TimeoutError) and len(self._channel.in_buffer) > initial_output_byte_count
                )
                if is_still_producing_output and not deadline.has_expired():
                    continue
                raise self._connection.make_connection_lost_error(error) from error
            if not bytes_sent:
                raise self._connection.make_connection_lost_error("the command ended")
            data = data[bytes_sent:]

    def read_lines(self, timeout: float) -> list[str]:
        """Wait up to ``timeout`` seconds for output, and return any complete lines.

        Raises ConnectionLostError if the stream has ended.
        """
        if self._pending_lines:
            pending_lines, self._pending_lines = self._pending_lines, []
            return pending_lines
        # A login script's background child may keep the output open for ever.
        is_last_wait = self._channel.exit_status_ready() and timeout >= TRAILING_OUTPUT_WAIT_SECONDS
        try:
            chunk = self._receive(timeout)
        except TimeoutError:
            if not is_last_wait:
                return []
            chunk = b""
        except CONNECTION_ERRORS as error:
            raise self._connection.make_connection_lost_error(error) from error
        if not chunk:
            raise self._connection.make_connection_lost_error(self._read_errors().strip() or "the command ended")
        *complete_lines, remainder = chunk.split(b"\n")
        if complete_lines:
            complete_lines[0] = b"".join([*self._partial_line_chunks, complete_lines[0]])
            self._partial_line_chunks, self._partial_line_bytes = [], 0
        self._partial_line_chunks.append(remainder)
        self._partial_line_bytes += len(remainder)
        if self._partial_line_bytes > MAX_LINE_BYTES:
            raise self._connection.make_connection_lost_error(
                f"the command wrote a line of more than {MAX_LINE_BYTES:,} bytes"
            )
        return [line.decode(errors="replace") for line in complete_lines]

    def _receive(self, timeout: float) -> bytes:
        self._arrival.wait(timeout)  # the channel's own timeout is that of a thread that sends meanwhile
        if not self.is_readable():
            raise TimeoutError
        with self._abort_on_timeout(0.0):
            return self._channel.recv(65536)

    def close(self) -> None:
        """Close the stream, but leave the connection open. A broken connection is ignored."""
        self._transport.listeners.pop(self._channel, None)
        with contextlib.suppress(*CONNECTION_ERRORS), self._abort_on_timeout(0.0):
            self._channel.close()

    def _abort_on_timeout(self, seconds: float) -> contextlib.AbstractContextManager[object]:
        # The transport thread needs no watchdog: no other thread waits for it, and TCP_USER_TIMEOUT unblocks it.
        if threading.current_thread() is self._transport:
            return contextlib.nullcontext()
        return call_on_timeout(seconds + self._connection.answer_timeout, self._connection.abort)


class _OutputReader:
    """Collects a command's stdout and stderr until the command exits or a deadline passes.

    Output beyond MAX_OUTPUT_BYTES is discarded.
    """

    def __init__(self, channel: paramiko.Channel, deadline: float, on_output: Callable[[str], None] | None) -> None:
        self._channel = channel
        self._deadline = deadline
        self._on_output = on_output
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")  # a chunk may end within a character
        self._buffers: dict[str, bytearray] = {"stdout": bytearray(), "stderr": bytearray()}
        self.is_truncated = False

    def read_until_exit(self) -> bool:
        """Read the output. Returns True once the command has ended, or False if the deadline passes first."""
        poller = select.poll()
        poller.register(self._channel.fileno(), select.POLLIN)
        exit_time = None
        while True:
            had_data = self._read_chunks()
            now = time.monotonic()
            if now >= self._deadline:
                return False
            if self._channel.eof_received or self._channel.closed:
                self._channel.status_event.wait(self._deadline - now)
                while self._read_chunks() and time.monotonic() < self._deadline:
                    pass
                return self._channel.status_event.is_set()
            if self._channel.exit_status_ready():
                # A background child may keep the output open forever, so wait only briefly for more output.
                exit_time = exit_time or now
                if now >= exit_time + TRAILING_OUTPUT_WAIT_SECONDS:
                    return True
            if not had_data:
                wake_time = min(self._deadline, (exit_time or now) + TRAILING_OUTPUT_WAIT_SECONDS)
                poller.poll(max(1.0, (wake_time - now) * 1000))

    def get_text(self, stream: str) -> str:
        return self._buffers[stream].decode(errors="replace")

    def format_last_line(self) -> str:
        lines = (self.get_text("stderr") or self.get_text("stdout")).strip().splitlines()
        return f"'{escape_control_characters(lines[-1][-200:])}'" if lines else "none"

    def _read_chunks(self) -> bool:
        """Read one chunk each from stdout and stderr. Returns False if neither had data."""
        has_stdout, has_stderr = self._channel.recv_ready(), self._channel.recv_stderr_ready()
        if has_stdout:
            chunk = self._channel.recv(65536)
            self._append("stdout", chunk)
            if self._on_output:
                self._on_output(self._decoder.decode(chunk))
        if has_stderr:
            self._append("stderr", self._channel.recv_stderr(65536))
        return has_stdout or has_stderr

    def _append(self, stream_name: str, chunk: bytes) -> None:
        free_bytes = MAX_OUTPUT_BYTES - len(self._buffers[stream_name])
        self._buffers[stream_name] += chunk[:free_bytes]
        self.is_truncated = self.is_truncated or len(chunk) > free_bytes
