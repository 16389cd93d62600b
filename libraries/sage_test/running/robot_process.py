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
from contextlib import suppress
from types import FrameType
from typing import IO

PROGRESS_CONSOLE_OPTIONS = ("--console", "sage_test.running.progress.Progress")
FORWARDED_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
USAGE_ERROR_EXIT_CODE = 252
"""Robot's exit status for invalid options or suites. The statuses 254 and 255 are crashes."""
INTERRUPTED_EXIT_CODE = 253
SIGNAL_DEBOUNCE_SECONDS = 1.0
"""The interval within which several signals count as one.

Duplicates occur because timeout(1) signals its child and then its whole process group.
"""


def run_robot(
    arguments: Sequence[str],
    environ: Mapping[str, str] | None = None,
    *,
    runner_module: str = "robot",
    forward_stdin: bool = False,
) -> int:
    """Run robot, or a wrapper such as pabot, and return its exit status.

    Returns 253, Robot's status for an interrupted run, if a signal was forwarded. Call this only from the main thread.

    Robot runs in its own process group. Otherwise it would receive each Ctrl-C twice, from the terminal and from this
    process. The second signal would make it exit without cleaning up.

    If ``forward_stdin`` is true, this process passes keyboard input on to Robot. Robot cannot read the terminal itself:
    its process group is in the background, so a read would suspend it.
    """
    command = [sys.executable, "-m", runner_module, *arguments]
    with subprocess.Popen(
        command, env=environ, process_group=0, stdin=subprocess.PIPE if forward_stdin else None
    ) as process:
        if process.stdin:
            threading.Thread(target=_forward_input, args=(process.stdin,), daemon=True).start()
        forwarded_signal_times: list[float] = []

        def forward_signal(signal_number: int, _: FrameType | None) -> None:
            if not forwarded_signal_times or time.monotonic() - forwarded_signal_times[-1] > SIGNAL_DEBOUNCE_SECONDS:
                forwarded_signal_times.append(time.monotonic())
                process.send_signal(signal_number)

        old_handlers = {
            signal_number: signal.signal(signal_number, forward_signal) for signal_number in FORWARDED_SIGNALS
        }
        try:
            exit_status = process.wait()
            return INTERRUPTED_EXIT_CODE if forwarded_signal_times else exit_status
        finally:
            for signal_number, handler in old_handlers.items():
                signal.signal(signal_number, handler)


def _forward_input(robot_stdin: IO[bytes]) -> None:
    with suppress(BrokenPipeError, ValueError):  # Robot has exited
        while data := os.read(sys.stdin.fileno(), 4096):
            robot_stdin.write(data)
            robot_stdin.flush()
