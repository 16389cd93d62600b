"""Runs the external tools that access package indexes: pip, uv and the conda solver."""

from __future__ import annotations

import ast
import os
import re
import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

from sage_cluster.errors import DeploymentError

TOOL_TIMEOUT_SECONDS = 900.0
MAX_ERROR_OUTPUT_LINES = 15
PIP_COMMAND = (sys.executable, "-m", "pip", "--no-input", "--disable-pip-version-check")
run_subprocess: Callable[..., subprocess.CompletedProcess[str]] = subprocess.run
"""The function used to run external tools.

Test labs replace it, because package indexes cannot be reached from inside a lab's network.
"""


def run_tool(
    argv: Sequence[str], extra_environ: Mapping[str, str], task_description: str, error_advice: str
) -> subprocess.CompletedProcess[str]:
    """Run a program with extra environment variables.

    Raises DeploymentError if the program fails. The error includes the last lines of output.
    """
    try:
        result = run_subprocess(
            argv,
            env={**os.environ, **extra_environ},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=TOOL_TIMEOUT_SECONDS,
            cwd="/",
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


def build_pip_environ(wheels_dir: Path | None) -> dict[str, str]:
    """Return environment variables that make pip use only the wheels in ``wheels_dir``.

    The variables also apply to pip's build subprocesses. The result is empty if ``wheels_dir`` is None.
    """
    # Pass the path as a URL, because pip splits the value at spaces.
    return {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": wheels_dir.absolute().as_uri()} if wheels_dir else {}


def read_pip_settings(wheels_dir: Path | None) -> dict[str, str]:
    """Return the user's pip settings from configuration files and environment variables. Raises DeploymentError."""
    result = run_tool(
        [*PIP_COMMAND, "config", "list"],
        {**build_pip_environ(wheels_dir), "PIP_QUIET": "0"},
        "read pip's settings",
        "see 'pip config debug'",
    )
    return {
        key: ast.literal_eval(value)
        for section in ("global", "install", "download", ":env:")
        for key, value in re.findall(rf"^{section}\.([\w-]+)=(.*)$", result.stdout, re.MULTILINE)
    }
