"""Runs the external tools that access package indexes: pip, uv and the conda solver."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path

from sage_cluster.errors import DeploymentError

TOOL_TIMEOUT_SECONDS = 900.0
MAX_ERROR_OUTPUT_LINES = 15
PIP_COMMAND = (sys.executable, "-P", "-m", "pip", "--no-input", "--disable-pip-version-check")
UV_COMMAND = (sys.executable, "-P", "-m", "uv", "--color=never", "--no-python-downloads", "--system-certs")
run_subprocess: Callable[..., subprocess.CompletedProcess[str]] = subprocess.run
"""The function used to run external tools.

Test labs replace it, because package indexes cannot be reached from inside a lab's network.
"""


def run_tool(
    argv: Sequence[str],
    extra_environ: Mapping[str, str | None],
    task_description: str,
    error_advice: str,
    cwd: Path | str = "/",
) -> subprocess.CompletedProcess[str]:
    """Run a program with extra environment variables. A value of None removes its variable.

    Raises DeploymentError if the program fails. The error includes the last lines of output.
    """
    environ = {"GIT_TERMINAL_PROMPT": "0", **os.environ, "UV_NO_WRAP": "1", **extra_environ}
    try:
        result = run_subprocess(
            argv,
            env={name: value for name, value in environ.items() if value is not None},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=TOOL_TIMEOUT_SECONDS,
            cwd=cwd,
        )
    except subprocess.TimeoutExpired as error:
        raise DeploymentError(
            f"could not {task_description} within {TOOL_TIMEOUT_SECONDS:g} s", fix="try again later"
        ) from error
    if result.returncode:
        lines = (result.stdout + result.stderr).strip().splitlines()[-MAX_ERROR_OUTPUT_LINES:]
        output = re.sub(r"://[^/\s]*@", "://", "\n".join(lines))
        raise DeploymentError(f"could not {task_description}:\n{output}", where="controller", fix=error_advice)
    return result


def write_lines(path: Path, lines: Iterable[str]) -> str:
    """Write a tool's input file, and return its path. A URL may have a password, so it is never an argument."""
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    return str(path)
