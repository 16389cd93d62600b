"""Faults of the node's SSH server. Connections that are already open stay open."""

from __future__ import annotations

import os
import shutil
import signal
import socket
import struct
import subprocess
import time
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node import lease, sshd
from sage_lab.faults.on_node.effect import Effect, require_no_backup, wait_until
from sage_lab.faults.on_node.sockets import find_listeners

HOST_KEY_PATH = Path("/etc/ssh/ssh_host_ed25519_key")
SSHD_CONFIG_DIRECTORY = Path("/etc/ssh/sshd_config.d")
_IDLE_CONNECT_INTERVAL_SECONDS = 0.2


class StoppedSshd(Effect):
    """Stops the SSH server."""

    def apply(self) -> None:
        sshd.stop()

    def heal(self) -> None:
        sshd.start()

    def why_not_effective(self) -> str:
        ssh_listeners = find_listeners(sshd.SSH_PORT)
        return f"process {ssh_listeners[0][0]} listens for SSH" if ssh_listeners else ""


class MisbehavingSshd(Effect):
    """Replaces the SSH server with one that stays silent, resets connections, or delays them by ``seconds``."""

    needs_background_process = True

    def apply(self) -> None:
        sshd.stop()

    def keep_active(self) -> None:
        """Accept SSH connections, and ignore, reset or delay each one.

        The parameter ``manner`` selects the behaviour. It is ``silent``, ``reset`` or ``slow``.
        """
        server_socket = socket.socket(socket.AF_INET, socket.SOCK_STREAM)
        server_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        wait_until(
            lambda: _try_bind_ssh_port(server_socket),
            "the SSH server's port does not become free",
            timeout_seconds=30.0,
        )
        server_socket.listen(256)
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)
        open_connections: list[socket.socket] = []
        while True:
            connection, _ = server_socket.accept()
            if self.plan["manner"] == "silent":
                open_connections.append(connection)
                continue
            if self.plan["manner"] == "reset":
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            elif os.fork() == 0:
                self._serve_after_delay(server_socket, connection)
            connection.close()

    def heal(self) -> None:
        sshd.start()

    def why_not_effective(self) -> str:
        background_process = lease.find_background_process(self.fault_id)
        listener_pids = [pid for pid, _ in find_listeners(sshd.SSH_PORT)]
        return (
            ""
            if background_process and background_process[0] in listener_pids
            else f"{listener_pids or 'no process'} listens for SSH"
        )

    def _serve_after_delay(self, server_socket: socket.socket, connection: socket.socket) -> None:
        """Wait for the requested delay, then hand the connection over to OpenSSH."""
        server_socket.close()
        time.sleep(float(self.plan["seconds"]))  # this delay is the fault
        os.setpgid(0, 0)  # the session outlives the fault
        os.dup2(connection.fileno(), 0)
        os.dup2(connection.fileno(), 1)
        os.execv(sshd.SSHD_PATH, [sshd.SSHD_PATH, "-i"])  # noqa: S606 - without a shell on purpose


class ChangedHostKey(Effect):
    """Replaces the SSH server's host key."""

    def prepare(self) -> dict[str, Any]:
        require_no_backup(HOST_KEY_PATH)
        return {}

    def apply(self) -> None:
        for path in _list_host_key_files():
            if path.exists() and not self._get_backup_path(path).exists():
                shutil.copy2(path, self._get_backup_path(path))
                path.unlink()
        keygen_command = ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(HOST_KEY_PATH)]
        subprocess.run(keygen_command, check=True, capture_output=True, stdin=subprocess.DEVNULL)
        sshd.reload()

    def heal(self) -> None:
        was_key_restored = False
        for path in _list_host_key_files():
            if self._get_backup_path(path).exists():
                self._get_backup_path(path).replace(path)
                was_key_restored = True
        if was_key_restored:
            sshd.reload()

    def _get_backup_path(self, path: Path) -> Path:
        return path.with_name(f"{path.name}.sage-fault-{self.fault_id}")


class SaturatedSshd(Effect):
    """Makes OpenSSH refuse new connections by exhausting its limit on unauthenticated connections."""

    needs_background_process = True

    @property
    def _config_files(self) -> list[Path]:
        """Return the paths of the two sshd configuration files that this fault writes.

        One name starts with ``00`` and the other with ``99``. Some OpenSSH versions give precedence to the first file
        in the directory, and others to the last.
        """
        return [SSHD_CONFIG_DIRECTORY / f"{prefix}-sage-fault-{self.fault_id}.conf" for prefix in ("00", "99")]

    def apply(self) -> None:
        for path in self._config_files:
            path.write_text("MaxStartups 1:100:1\n", encoding="utf-8")
        sshd.reload()

    def keep_active(self) -> None:
        """Keep opening SSH connections without logging in, so that the server stays at its connection limit.

        Opening them only once would not be enough, because the server resets its connection count when it reloads.
        """
        open_connections: list[socket.socket] = []
        while True:
            connection = _open_idle_connection()
            if connection is not None:
                open_connections.append(connection)
            time.sleep(_IDLE_CONNECT_INTERVAL_SECONDS)

    def heal(self) -> None:
        existing_files = [path for path in self._config_files if path.exists()]
        for path in existing_files:
            path.unlink()
        if existing_files:
            sshd.reload()

    def why_not_effective(self) -> str:
        return (
            ""
            if lease.find_background_process(self.fault_id)
            else "the process that occupies the login slots is not running"
        )


def _open_idle_connection() -> socket.socket | None:
    """Open an SSH connection without logging in. Return the socket, or None if the server refuses the connection."""
    connection = None
    try:
        connection = socket.create_connection(("127.0.0.1", sshd.SSH_PORT), timeout=2)
        if connection.recv(255).startswith(b"SSH-"):
            return connection
    except OSError:
        pass
    if connection is not None:
        connection.close()
    return None


def _list_host_key_files() -> list[Path]:
    return [HOST_KEY_PATH, HOST_KEY_PATH.with_name(f"{HOST_KEY_PATH.name}.pub")]


def _try_bind_ssh_port(server_socket: socket.socket) -> bool:
    try:
        server_socket.bind(("0.0.0.0", sshd.SSH_PORT))  # noqa: S104 - all interfaces, like the real sshd
    except OSError:
        return False
    return True
