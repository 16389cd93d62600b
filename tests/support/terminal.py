"""A person at a terminal."""

from __future__ import annotations

import os
import pty
import select
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress

MAX_SILENCE_SECONDS = 120


def at_terminal(
    command: Sequence[str], *answers: tuple[str, str], environ: Mapping[str, str] | None = None
) -> tuple[int, str]:
    """Run a command as one who types an answer when its question has come; its exit status, and all that was shown."""
    terminal, own = pty.openpty()
    process = subprocess.Popen(["setsid", "--ctty", "--wait", *command], stdin=own, stdout=own, stderr=own, env=environ)
    os.close(own)
    shown, read, left = "", 0, list(answers)
    poller = select.poll()
    poller.register(terminal, select.POLLIN)
    with suppress(OSError):  # at the end of the last process that has it
        while has_output := poller.poll(MAX_SILENCE_SECONDS * 1000):
            if not (chunk := os.read(terminal, 65536)):
                break
            shown += chunk.decode(errors="replace")
            if left and (found := shown.find(left[0][0], read)) >= 0:
                read = found + len(left[0][0])
                os.write(terminal, f"{left.pop(0)[1]}\n".encode())
    os.close(terminal)  # hangs up a command that is still running
    status = process.wait(60)
    assert has_output, f"the command went silent; prompts not seen: {left}; output:\n{shown}"
    return status, shown
