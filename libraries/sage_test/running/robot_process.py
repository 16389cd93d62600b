"""Run Robot as a subprocess, and forward signals to it.

Each signal is forwarded exactly once, because a second signal would make Robot skip its teardowns.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from types import FrameType
from typing import IO, NamedTuple

PROGRESS_CONSOLE_OPTIONS = ("--console", "sage_test.running.progress.Progress")
FORWARDED_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
USAGE_ERROR_EXIT_CODE = 252
"""Robot's exit status for invalid options or suites. The statuses 254 and 255 are crashes."""
INTERRUPTED_EXIT_CODE = 253
SIGNAL_DEBOUNCE_SECONDS = 1.0
"""The interval within which several signals count as one.

Duplicates occur because timeout(1) signals its child and then its whole process group.
"""


class RobotCall(NamedTuple):
    arguments: Sequence[str]
    environ: Mapping[str, str] | None = None


def run_robot(
    arguments: Sequence[str], environ: Mapping[str, str] | None = None, *, forward_stdin: bool = False
) -> int:
    """Run robot as `run_robots` does, and return its exit status."""
    return run_robots([RobotCall(arguments, environ)], forward_stdin=forward_stdin)[0]


def run_robots(calls: Sequence[RobotCall], *, forward_stdin: bool = False) -> list[int]:
    """Run several processes of robot at once, and return their exit statuses.

    Each is 253, Robot's status for an interrupted run, if a signal was forwarded. Call this only from the main thread.

    Robot runs in its own process group. Otherwise it would receive each Ctrl-C twice, from the terminal and from this
    process. The second signal would make it exit without cleaning up.

    If ``forward_stdin`` is true, this process passes keyboard input on to Robot. Robot cannot read the terminal itself:
    its process group is in the background, so a read would suspend it.
    """
    processes: list[subprocess.Popen[bytes]] = []
    forwarded_signal_times: list[float] = []

    def forward_signal(signal_number: int, _: FrameType | None) -> None:
        if not forwarded_signal_times or time.monotonic() - forwarded_signal_times[-1] > SIGNAL_DEBOUNCE_SECONDS:
            forwarded_signal_times.append(time.monotonic())
            for process in processes:
                process.send_signal(signal_number)

    with ExitStack() as stack:
        for arguments, environ in calls:
            command, stdin = [sys.executable, "-m", "robot", *arguments], subprocess.PIPE if forward_stdin else None
            processes.append(stack.enter_context(subprocess.Popen(command, env=environ, process_group=0, stdin=stdin)))
            if forward_stdin:
                threading.Thread(target=_forward_input, args=(processes[-1].stdin,), daemon=True).start()
        for signal_number in FORWARDED_SIGNALS:
            stack.callback(signal.signal, signal_number, signal.signal(signal_number, forward_signal))
        statuses = [process.wait() for process in processes]
    return [INTERRUPTED_EXIT_CODE if forwarded_signal_times else status for status in statuses]


def _forward_input(robot_stdin: IO[bytes]) -> None:
    with suppress(BrokenPipeError, ValueError):  # Robot has exited
        while data := os.read(sys.stdin.fileno(), 4096):
            robot_stdin.write(data)
            robot_stdin.flush()
