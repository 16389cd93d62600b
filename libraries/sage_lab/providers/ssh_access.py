"""Run commands and open tunnels over a persistent SSH connection. Commands can also run as root."""

from __future__ import annotations

import contextlib
import logging
import shlex
import socket
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from concurrent.futures import TimeoutError as FutureTimeoutError
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

import paramiko
from paramiko.common import OPEN_FAILED_ADMINISTRATIVELY_PROHIBITED

from sage_cli.waiting import Deadline
from sage_lab.errors import CommandTimeoutError, LabError, MachineError, NodeStateError, UnsupportedError
from sage_lab.machine import commands
from sage_lab.model import LOOPBACK_ADDRESS, BecomeMethod, Completed
from sage_lab.providers.known_hosts import format_known_hosts_name, look_up_host_keys
from sage_lab.providers.ssh_tunnel import wrap_channel_in_socket

ChannelT = TypeVar("ChannelT")

_LOCAL_TIMEOUT_MARGIN_SECONDS = 5.0
_MAX_CONNECTED_SECONDS = 3600.0
_SIGKILL_EXIT_STATUS = 137
_MAX_OUTPUT_BYTES = 256 << 20
_EXIT_STATUS_WRAPPER_SCRIPT = 'exec 3>&2 2>/dev/null; "$@" 2>&3 3>&-; exit $?'
"""A shell script that runs a command and exits with its status. Shell messages such as "Killed" are suppressed."""
_RESOURCE_USAGE_SCRIPT = "cat /proc/meminfo; df --block-size=1 --output=used,size /"
_MAX_CONCURRENT_SSH_SESSIONS = 8  # OpenSSH's default limit is ten per connection

# The null handler stops Python from printing paramiko's traceback for each failed login. The login still raises.
_PARAMIKO_TRANSPORT_LOGGER = logging.getLogger("paramiko.transport.lab")
_PARAMIKO_TRANSPORT_LOGGER.addHandler(logging.NullHandler())


@dataclass(frozen=True)
class SshLoginSettings:
    """The SSH connection settings of one machine."""

    node: str
    address: str
    port: int
    user: str
    key: str
    known_hosts: str
    become: BecomeMethod = "sudo"
    timeout: float = 10.0
    """Seconds that each step of a login may take."""
    root_command_prefix: tuple[str, ...] = ()
    """A prefix, such as ``nice``, for every command that runs as root."""


class MachineSshClient:
    """A thread-safe SSH connection to one machine."""

    def __init__(self, login_settings: SshLoginSettings) -> None:
        self.login_settings = login_settings
        self._lock = threading.Lock()
        self._tunnel_lock = threading.Lock()
        self._session_semaphore = threading.Semaphore(_MAX_CONCURRENT_SSH_SESSIONS)
        self._client_by_user: dict[str, paramiko.SSHClient] = {}

    def run(
        self, argv: Sequence[str], *, root: bool = False, timeout: float = 30.0, stdin: str | None = None
    ) -> Completed:
        """Run a command on the machine. A non-zero exit status does not raise an exception.

        After ``timeout`` seconds, kills the command's process group and raises CommandTimeoutError. Raises
        NodeStateError if the machine does not answer, MachineError if it refuses the login, and UnsupportedError if
        root is not available.
        """
        user = self._choose_user(root=root)
        command_line = shlex.join(self._wrap_with_timeout_and_sudo(argv, root=root, user=user, timeout=timeout))
        with self._session_semaphore:
            return self._execute(user, command_line, argv, timeout, stdin)

    def start_connected(self, argv: Sequence[str]) -> socket.socket:
        """Start a command as root, and return a socket for its input and output. Raises NodeStateError."""
        user, timeout = self._choose_user(root=True), self.login_settings.timeout
        command = self._wrap_with_timeout_and_sudo(argv, root=True, user=user, timeout=_MAX_CONNECTED_SECONDS)
        channel = self._open_channel(user, lambda transport: transport.open_session(timeout=timeout))
        with ThreadPoolExecutor(max_workers=1) as pool:
            try:
                pool.submit(channel.exec_command, shlex.join(command)).result(timeout)
            except (OSError, EOFError, paramiko.SSHException) as error:
                channel.close()  # unblocks the pool's thread
                raise self._make_unreachable_error(error) from error
        return wrap_channel_in_socket(channel)

    def _choose_user(self, *, root: bool) -> str:
        if root and self.login_settings.become == "none":
            raise UnsupportedError(
                "cannot run a command as root: the inventory says 'become: none'",
                where=self.login_settings.node,
                fix="allow the user sudo without a password there, and write 'become: sudo'",
            )
        return "root" if root and self.login_settings.become == "login" else self.login_settings.user

    def stream_lines(self, argv: Sequence[str]) -> Iterator[str]:
        """Run a command as the login's user, and yield its lines until it ends. Raises NodeStateError, MachineError."""
        settings = self.login_settings
        channel = self._open_channel(settings.user, lambda transport: transport.open_session(timeout=settings.timeout))
        try:
            with channel:
                channel.exec_command(shlex.join(["exec", *argv]))
                yield from channel.makefile("r")
        except (OSError, EOFError, paramiko.SSHException) as error:
            raise self._make_unreachable_error(error) from error

    def open_tunnel(self, host: str, port: int) -> socket.socket:
        """Open an SSH tunnel through the machine to ``host:port``, and return a socket that the caller must close.

        Raises ConnectionRefusedError if nothing listens on the port, and UnsupportedError if the SSH server forbids
        port forwarding. Raises NodeStateError or MachineError if the login fails.
        """

        def open_forwarding_channel(transport: paramiko.Transport) -> paramiko.Channel | paramiko.ChannelException:
            try:
                return transport.open_channel(
                    "direct-tcpip", (host, port), (LOOPBACK_ADDRESS, 0), timeout=self.login_settings.timeout
                )
            except paramiko.ChannelException as refusal:
                return refusal  # the server answered, so keep the connection

        # paramiko stores only one refusal per connection, so a concurrent second refusal would look like a broken link.
        with self._tunnel_lock:
            channel_or_error = self._open_channel(self.login_settings.user, open_forwarding_channel)
        if isinstance(channel_or_error, paramiko.Channel):
            return wrap_channel_in_socket(channel_or_error)
        if channel_or_error.code == OPEN_FAILED_ADMINISTRATIVELY_PROHIBITED:
            raise UnsupportedError(
                f"its SSH server does not forward connections to {host}:{port}",
                where=self.login_settings.node,
                fix=f"set 'AllowTcpForwarding local' for {self.login_settings.user} in its sshd_config, and check "
                "DisableForwarding, PermitOpen and the key's options in authorized_keys",
            )
        raise ConnectionRefusedError(f"{self.login_settings.node} cannot connect to {host}:{port}")

    def close(self) -> None:
        """Close the connections; the next command opens them again."""
        with self._lock:
            for client in self._client_by_user.values():
                client.close()
            self._client_by_user.clear()

    def _wrap_with_timeout_and_sudo(self, argv: Sequence[str], *, root: bool, user: str, timeout: float) -> list[str]:
        # The machine itself enforces the timeout, even when the connection is gone.
        program_argv = [*self.login_settings.root_command_prefix, *argv] if root else argv
        command = [
            "env",
            f"PATH={commands.SYSTEM_PATH}",
            "timeout",
            "--signal=KILL",
            f"{max(0.1, timeout):.3f}",
            *program_argv,
        ]
        if root and user != "root":
            command = ["sudo", "-n", "-H", "--", *command]
        # SSH reports no exit status for a command killed by a signal, but a wrapping shell does.
        return ["sh", "-c", _EXIT_STATUS_WRAPPER_SCRIPT, "sh", *command]

    def _execute(
        self, user: str, command_line: str, argv: Sequence[str], timeout: float, stdin: str | None
    ) -> Completed:
        started_at, deadline = time.monotonic(), Deadline(timeout + _LOCAL_TIMEOUT_MARGIN_SECONDS)
        channel = self._open_channel(
            user, lambda transport: transport.open_session(timeout=self.login_settings.timeout)
        )
        try:
            with ThreadPoolExecutor(max_workers=2) as pool:
                try:
                    # paramiko's exec_command has no timeout of its own.
                    pool.submit(channel.exec_command, command_line).result(max(0.1, deadline.remaining_seconds()))
                    stdout_future = pool.submit(self._read_output, channel.makefile("rb"), argv)
                    stderr_future = pool.submit(self._read_output, channel.makefile_stderr("rb"), argv)
                    self._send_stdin(channel, stdin, timeout + _LOCAL_TIMEOUT_MARGIN_SECONDS)
                    stdout_and_stderr = [
                        self._wait_for_output(future, deadline) for future in (stdout_future, stderr_future)
                    ]
                    exit_status = self._wait_for_exit_status(channel, deadline)
                finally:
                    channel.close()  # unblocks the pool's threads
        # Keep the connection, since other threads may be using it. The next command replaces a dead connection.
        except (FutureTimeoutError, TimeoutError) as error:
            raise CommandTimeoutError.on(
                self.login_settings.node, argv, timeout, unsure="; the machine did not confirm it"
            ) from error
        except (OSError, EOFError, paramiko.SSHException) as error:
            raise self._make_unreachable_error(error) from error
        if exit_status == -1:
            raise self._make_unreachable_error(ConnectionError("the connection closed before the command finished"))
        if exit_status == _SIGKILL_EXIT_STATUS and time.monotonic() - started_at >= timeout:
            raise CommandTimeoutError.on(self.login_settings.node, argv, timeout)
        return Completed(tuple(argv), exit_status, stdout_and_stderr[0], stdout_and_stderr[1])

    def read_memory_and_disk_usage(self, *, timeout: float = 10.0) -> dict[str, tuple[int, int]]:
        """Return the machine's memory and disk usage.

        The keys are ``memory`` and ``disk``, and each value is (used bytes, total bytes). Raises the same errors as
        ``run``.
        """
        output_words = self.run(["sh", "-c", _RESOURCE_USAGE_SCRIPT], timeout=timeout).stdout.split()
        total_bytes, available_bytes = (
            int(output_words[output_words.index(name) + 1]) * 1024 for name in ("MemTotal:", "MemAvailable:")
        )
        return {
            "memory": (total_bytes - available_bytes, total_bytes),
            "disk": (int(output_words[-2]), int(output_words[-1])),
        }

    @staticmethod
    def _send_stdin(channel: paramiko.Channel, stdin: str | None, timeout_seconds: float) -> None:
        """Send text to a remote command's stdin.

        Errors are ignored, because the command may exit without reading its input. A dead connection is detected later,
        when no exit status arrives.
        """
        channel.settimeout(timeout_seconds)
        with contextlib.suppress(OSError):
            channel.sendall((stdin or "").encode())
            channel.shutdown_write()
        channel.settimeout(None)

    def _read_output(self, stream: paramiko.ChannelFile, argv: Sequence[str]) -> bytes:
        output = bytearray()
        while piece := stream.read(1 << 20):
            output += piece
            if len(output) > _MAX_OUTPUT_BYTES:
                stream.channel.close()  # the reader of the other stream would wait until the deadline
                raise LabError(
                    f"{argv[0]} printed more than {_MAX_OUTPUT_BYTES >> 20} MiB",
                    where=self.login_settings.node,
                    fix="redirect its output to a file on the node",
                )
        return bytes(output)

    @staticmethod
    def _wait_for_output(output_future: Future[bytes], deadline: Deadline) -> str:
        return output_future.result(max(0.1, deadline.remaining_seconds())).decode(errors="replace")

    @staticmethod
    def _wait_for_exit_status(channel: paramiko.Channel, deadline: Deadline) -> int:
        if not channel.status_event.wait(max(0.1, deadline.remaining_seconds())):
            raise TimeoutError
        return channel.exit_status

    def _open_channel(self, user: str, open_channel: Callable[[paramiko.Transport], ChannelT]) -> ChannelT:
        """Call ``open_channel`` on the SSH connection of ``user``. If the connection is dead, reconnect once."""
        for _ in range(2):
            client = self._get_client(user)
            transport = client.get_transport()
            try:
                if transport is not None:
                    return open_channel(transport)
            except (OSError, EOFError, paramiko.SSHException):
                client.close()
            with self._lock:
                if self._client_by_user.get(user) is client:
                    del self._client_by_user[user]
        raise self._make_unreachable_error(
            ConnectionError("two connections in a row broke before a command could be sent")
        )

    def _get_client(self, user: str) -> paramiko.SSHClient:
        with self._lock:
            client = self._client_by_user.get(user)
            transport = client.get_transport() if client else None
            if client is None or transport is None or not transport.is_active():
                client = self._client_by_user[user] = self._connect(user)
            return client

    def _connect(self, user: str) -> paramiko.SSHClient:
        login_settings = self.login_settings
        client = paramiko.SSHClient()
        try:
            client.set_log_channel(_PARAMIKO_TRANSPORT_LOGGER.name)
            known_hosts_name = format_known_hosts_name(login_settings.address, login_settings.port)
            for key_type, key in look_up_host_keys(Path(login_settings.known_hosts), known_hosts_name).items():
                client.get_host_keys().add(known_hosts_name, key_type, key)
            client.set_missing_host_key_policy(paramiko.RejectPolicy())
            client.connect(
                login_settings.address,
                login_settings.port,
                username=user,
                key_filename=login_settings.key,
                allow_agent=False,
                look_for_keys=False,
                timeout=login_settings.timeout,
                banner_timeout=login_settings.timeout,
                auth_timeout=login_settings.timeout,
            )
            transport = client.get_transport()
            if transport is not None:
                transport.set_keepalive(5)
        except (OSError, EOFError, paramiko.SSHException) as error:
            client.close()
            raise self._make_login_error(error, user) from error
        return client

    def _make_login_error(self, error: Exception, user: str) -> LabError:
        settings = self.login_settings
        location = f"{settings.node}, {settings.address}:{settings.port}"
        if isinstance(error, paramiko.BadHostKeyException):
            return MachineError(
                "its host key differs from the one in known_hosts",
                where=location,
                fix=f"find out why; if the change is legitimate, correct {settings.known_hosts}",
            )
        if isinstance(error, paramiko.AuthenticationException):
            return MachineError(
                f"user {user} is not accepted with {settings.key}",
                where=location,
                fix=f"add its public key to ~{user}/.ssh/authorized_keys there, check that sshd lets {user} log in "
                "(PermitRootLogin, AllowUsers), or correct the inventory",
            )
        if "not found in known_hosts" in str(error):
            return MachineError(
                "its host key is not known",
                where=f"{location}, {settings.known_hosts}",
                fix="compare the fingerprint, then: "
                f"ssh-keyscan -p {settings.port} {settings.address} >> the file above",
            )
        if isinstance(error, FileNotFoundError | PermissionError):
            missing_files = [path for path in (settings.key, settings.known_hosts) if not Path(path).is_file()]
            return MachineError(
                f"cannot read {', '.join(missing_files) or error}", where=location, fix="correct the inventory"
            )
        if isinstance(error, socket.gaierror):
            return MachineError(
                f"its name does not resolve: {error.strerror}", where=location, fix="give its address as 'host'"
            )
        return self._make_unreachable_error(error)

    def _make_unreachable_error(self, error: Exception) -> NodeStateError:
        return NodeStateError(
            f"does not answer over SSH: {str(error) or type(error).__name__}",
            where=f"{self.login_settings.node}, {self.login_settings.address}:{self.login_settings.port}",
            fix="check that it is on, and that its SSH server listens there",
        )
