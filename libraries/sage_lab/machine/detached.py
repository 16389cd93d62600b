"""Start and stop detached background processes. Each process holds a lock on its PID file while it runs."""

from __future__ import annotations

import contextlib
import fcntl
import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import SweepError
from sage_lab.ledger import register_undo_handler
from sage_lab.machine import commands, lock

_START_OR_EXIT_TIMEOUT_SECONDS = 10.0
_WRITE_PID_AND_EXEC_SCRIPT = 'echo $$ >"$0" && exec "$@"'


def start(argv: Sequence[str], pid_path: Path, output_path: Path = Path(os.devnull)) -> None:
    """Start a process in a new session. Its PID is written to ``pid_path`` and its output to ``output_path``.

    ``pid_path`` stays locked for as long as the process or any of its children runs. Raises OSError or
    MissingProgramError.
    """
    with pid_path.open("w") as pid_file, output_path.open("w+b") as log:
        fcntl.flock(pid_file, fcntl.LOCK_EX)
        subprocess.run(
            [commands.find_program("setsid"), "--fork", "sh", "-c", _WRITE_PID_AND_EXEC_SCRIPT, str(pid_path), *argv],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
            cwd="/",
            env={"PATH": commands.SYSTEM_PATH, "LC_ALL": "C.UTF-8"},
            pass_fds=[pid_file.fileno()],
            umask=commands.DEFAULT_UMASK,
            check=True,
        )


def read_pid_if_running(pid_path: Path) -> int:
    """Return the PID stored in a PID file, or 0 if the process has exited."""
    # The file is locked but empty until the new process writes its pid.
    wait_while(
        lambda: lock.is_held(pid_path) and not pid_path.read_text(encoding="utf-8"),
        Deadline(_START_OR_EXIT_TIMEOUT_SECONDS),
    )
    return int(pid_path.read_text(encoding="utf-8") or 0) if lock.is_held(pid_path) else 0


@register_undo_handler(
    "process", is_owned_by_lab=lambda lab, target: ".." not in target.split("/") and Path(target).is_relative_to(lab)
)
def kill_process(pid_file: str) -> bool:
    """Kill the process named in a PID file, and wait until it and its children have exited.

    Only the process itself is signalled. It must therefore have been started with ``unshare --kill-child`` or similar,
    so that its children die with it. Returns whether the process was running. Raises SweepError if any process
    survives.
    """
    path = Path(pid_file)
    pid = read_pid_if_running(path)
    if pid:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
        if wait_while(lambda: lock.is_held(path), Deadline(_START_OR_EXIT_TIMEOUT_SECONDS)):
            raise SweepError(f"process {pid} does not end", where=pid_file, fix="see its state in ps")
    return bool(pid)
