"""Run the scripts that build virtual machine images."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from sage_lab.errors import HostCommandError
from sage_lab.machine import commands
from sage_lab.progress import ProgressCallback


def run(script: Path, *arguments: str, directory: Path, report: ProgressCallback, failure_advice: str) -> None:
    """Run a script that builds an image in ``directory``, and pass each line of its output to ``report``.

    The script inherits this process's environment, including proxy and package index settings. If the script fails,
    raises HostCommandError with the last lines of output, and suggests ``failure_advice`` as the fix.
    """
    output_lines: list[str] = []
    with subprocess.Popen(
        commands.wrap_with_parent_death_signal([str(script), *arguments]),
        env={**os.environ, "SAGE_PYTHON": sys.executable, "SAGE_BOX_DIRECTORY": str(directory)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
    ) as process:
        for line in process.stdout or ():
            output_lines.append(line.rstrip())
            report(output_lines[-1])
    if process.returncode:
        raise HostCommandError(
            "the box was not built:\n  " + "\n  ".join(output_lines[-10:]), where=str(script), fix=failure_advice
        )
