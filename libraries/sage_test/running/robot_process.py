"""Runs Robot as a subprocess, and forwards each signal to it exactly once, so that its teardowns run."""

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

CONSOLE = ("--console", "sage_test.running.progress.Progress")
FORWARDED = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
WRONG_USAGE = 252
"""robot's own exit status for options or suites that are wrong; 254 and 255 are crashes."""
INTERRUPTED = 253
DUPLICATE_SECONDS = 1.0
"""Signals within this time count as one: timeout(1) signals its child and then its whole group."""


def run_robot(
    arguments: Sequence[str], environ: Mapping[str, str] | None = None, *, program: str = "robot", typed: bool = False
) -> int:
    """Run robot, or a module that runs it. Returns its exit status, or INTERRUPTED if a signal ended it.

    Call this only from the main thread.

    Robot gets its own process group. Otherwise a terminal's Ctrl-C would reach it twice, and the second one makes it
    exit without cleaning up. With ``typed``, this process relays keyboard input, because a terminal stops a process of
    another group that reads from it.
    """
    command = [sys.executable, "-m", program, *arguments]
    with subprocess.Popen(command, env=environ, process_group=0, stdin=subprocess.PIPE if typed else None) as process:
        if process.stdin:
            threading.Thread(target=_forward_input, args=(process.stdin,), daemon=True).start()
        forwarded: list[float] = []

        def forward(number: int, _: FrameType | None) -> None:
            if not forwarded or time.monotonic() - forwarded[-1] > DUPLICATE_SECONDS:
                forwarded.append(time.monotonic())
                process.send_signal(number)

        before = {number: signal.signal(number, forward) for number in FORWARDED}
        try:
            status = process.wait()
            return INTERRUPTED if forwarded else status
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)


def _forward_input(target: IO[bytes]) -> None:
    with suppress(BrokenPipeError, ValueError):  # it has ended
        while typed := os.read(sys.stdin.fileno(), 4096):
            target.write(typed)
            target.flush()
