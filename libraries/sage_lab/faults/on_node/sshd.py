"""Stop, start and reload the node's SSH server, and find its processes."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

from sage_lab.faults.on_node import processes
from sage_lab.faults.on_node.effect import CannotApplyFaultError, wait_until
from sage_lab.faults.on_node.sockets import find_listeners

SSH_PORT = 22
SSHD_PATH = "/usr/sbin/sshd"


def stop() -> None:
    """Kill the processes that listen on the SSH port, and wait until they have exited.

    This does not wait for the port to become free, because another process may take it immediately.
    """
    ssh_listeners = find_listeners(SSH_PORT)
    for pid, start_time in ssh_listeners:
        processes.send_signal(pid, start_time, signal.SIGKILL)
    wait_until(
        lambda: not any(processes.read_state(pid, start_time) for pid, start_time in ssh_listeners),
        "the SSH server does not end",
    )


def start() -> None:
    """Start OpenSSH unless it is already listening, and wait until it listens.

    Raises CannotApplyFaultError on failure.
    """
    if find_listeners(SSH_PORT):
        return
    Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)
    result = subprocess.run([SSHD_PATH], capture_output=True, text=True, check=False, close_fds=True)
    if result.returncode != 0:
        raise CannotApplyFaultError(f"{SSHD_PATH} does not start: {result.stderr.strip()}")
    wait_until(lambda: bool(find_listeners(SSH_PORT)), "the SSH server does not listen")


def reload() -> None:
    """Make OpenSSH reload its configuration and host keys. If OpenSSH is not running, start it."""
    ssh_listeners = find_listeners(SSH_PORT)
    if not ssh_listeners:
        start()
        return
    for pid, start_time in ssh_listeners:
        processes.send_signal(pid, start_time, signal.SIGHUP)


def is_server_process(pid: int) -> bool:
    """Return whether a process is sshd's own: the server, or one that handles a connection.

    Commands that users run over SSH are not included. Processes are matched by executable rather than by title, so
    connection handlers are found even after the server has exited. Any executable in the directory of ``sftp-server``
    also matches, because OpenSSH 9.8 moved the connection handler there.
    """
    return is_sshd_executable(processes.read_executable_path(pid))


def is_sshd_executable(executable_path: str) -> bool:
    """Return whether ``executable_path`` is the path of the OpenSSH server or of one of its helper programs."""
    return executable_path == os.path.realpath(SSHD_PATH) or (
        bool(executable_path) and (Path(executable_path).parent / "sftp-server").exists()
    )
