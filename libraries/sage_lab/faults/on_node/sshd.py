"""The node's SSH server: stop it, start it, reload its settings, and find its processes."""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

from sage_lab.faults.on_node import processes
from sage_lab.faults.on_node.effect import CannotError, wait
from sage_lab.faults.on_node.sockets import listeners

PORT = 22
PROGRAM = "/usr/sbin/sshd"


def stop() -> None:
    """Kill the SSH listeners. Waits for their exit, not for a free port, which another process may take at once."""
    killed = listeners(PORT)
    for pid, start in killed:
        processes.send(pid, start, signal.SIGKILL)
    wait(lambda: not any(processes.state(pid, start) for pid, start in killed), "the SSH server does not end")


def start() -> None:
    """Start OpenSSH unless it listens already, and wait until it does. Raises CannotError when it does not."""
    if listeners(PORT):
        return
    Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)
    done = subprocess.run([PROGRAM], capture_output=True, text=True, check=False, close_fds=True)
    if done.returncode != 0:
        raise CannotError(f"{PROGRAM} does not start: {done.stderr.strip()}")
    wait(lambda: bool(listeners(PORT)), "the SSH server does not listen")


def reload() -> None:
    """Let OpenSSH reload its settings and host keys; start it if it does not run."""
    running = listeners(PORT)
    if not running:
        start()
        return
    for pid, began in running:
        processes.send(pid, began, signal.SIGHUP)


def own_processes() -> set[int]:
    """The pids of the SSH listener and its session handlers, without the commands that sessions run.

    They are identified by executable, not by title, so sessions that outlive their server are found too. Since OpenSSH
    9.8 the handler is not ``sshd`` but a program in the directory of ``sftp-server``.
    """
    return {pid for pid in processes.all_pids() if serves_ssh(processes.executable(pid))}


def serves_ssh(program: str) -> bool:
    """Whether the path is OpenSSH's server or one of its helper programs."""
    return program == os.path.realpath(PROGRAM) or (bool(program) and (Path(program).parent / "sftp-server").exists())
