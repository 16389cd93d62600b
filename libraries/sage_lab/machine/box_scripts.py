"""Runs the scripts that build the boot images of full machines."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from sage_lab.errors import HostCommandError
from sage_lab.machine import commands
from sage_lab.progress import Report


def run(script: Path, *arguments: str, directory: Path, report: Report, fix: str) -> None:
    """Run a build script into ``directory``, and pass each line of its output to ``report``.

    The script inherits this process's proxies and package indexes. Raises HostCommandError with the last lines and
    ``fix``.
    """
    lines: list[str] = []
    with subprocess.Popen(
        commands.killed_with_parent([str(script), *arguments]),
        env={**os.environ, "SAGE_PYTHON": sys.executable, "SAGE_BOX_DIRECTORY": str(directory)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    ) as process:
        for line in process.stdout or ():
            lines.append(line.rstrip())
            report(lines[-1])
    if process.returncode:
        raise HostCommandError("the box was not built:\n  " + "\n  ".join(lines[-10:]), where=str(script), fix=fix)
