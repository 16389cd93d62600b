"""Runs the external tools that access package indexes: pip, uv and the conda solver."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from sage_cluster.errors import DeploymentError

TOOL_TIMEOUT_SECONDS = 900.0
MAX_ERROR_OUTPUT_LINES = 15
PIP_COMMAND = (sys.executable, "-P", "-m", "pip", "--no-input", "--disable-pip-version-check")
UV_COMMAND = (sys.executable, "-P", "-m", "uv", "--color=never", "--no-python-downloads", "--system-certs")
FETCH_PREFIX_VARIABLE = "SAGE_FETCH_PREFIX"
"""The environment variable with a command that is put before each tool, to run it where it reaches the indexes."""
LAB_ADVICE = "a lab reaches no package index; if one is needed, run: sage-lab exec --with-index -- sage-cluster ..."
PROGRESS_INTERVAL_SECONDS = 2.0
UV_VERSION_ADVICE = (
    "sage-cluster runs the uv of its own environment, not the one on PATH: let required-version admit that version; "
    "or run 'uv export --no-dev -o pylock.toml' and name that file in deploy.requirements; "
    "or, with a uv.lock, set UV_FROZEN=1 to deploy it unchecked"
)
GIT_GUARD_DIR = Path(__file__).with_name("git_guard")
GIT_LOGIN_ADVICE = (
    "uv or pip found it in a dependency's metadata, or while updating an outdated uv.lock, and would keep it on git's "
    "command line: run 'uv lock', or move the password from that URL to ~/.netrc. It was on a command line for an "
    "instant, so replace it if this machine is shared"
)
_GIT_PASSWORD_PATTERN = re.compile(r"refused a password in the git URL of \S+")
_UV_VERSION_MISMATCH_PATTERN = re.compile(r"Required uv version `[^`]*` does not match the running version `[^`]*`")


class GitPasswordError(DeploymentError):
    """A tool tried to run git with a password on the command line."""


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
    if shutil.which("git", path=environ.get("PATH")):  # otherwise the tool says that git is missing
        environ["PATH"] = f"{GIT_GUARD_DIR}{os.pathsep}{environ.get('PATH') or os.defpath}"
    prefix = os.environ.get(FETCH_PREFIX_VARIABLE, "")
    if os.environ.get("SAGE_LAB") and os.environ.get("SAGE_CONFIG") and not prefix:  # as `sage-lab exec` sets them
        error_advice = f"{error_advice}; {LAB_ADVICE}"
    try:
        result = subprocess.run(
            [*shlex.split(prefix), *argv],
            env={name: value for name, value in environ.items() if value is not None},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=TOOL_TIMEOUT_SECONDS,
            cwd=cwd,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise DeploymentError(
            f"could not {task_description} within {TOOL_TIMEOUT_SECONDS:g} s", fix="try again later", timed_out=True
        ) from error
    except (OSError, ValueError) as error:
        fix = f"correct or unset {FETCH_PREFIX_VARIABLE}" if prefix else error_advice
        raise DeploymentError(f"could not {task_description}: {error}", where="controller", fix=fix) from error
    if result.returncode:
        lines = (result.stdout + result.stderr).strip().splitlines()[-MAX_ERROR_OUTPUT_LINES:]
        output = re.sub(r"://[^/\s]*@", "://", "\n".join(lines))
        if mismatch := _UV_VERSION_MISMATCH_PATTERN.search(output):  # uv's own advice would update another uv
            output, error_advice = mismatch[0], UV_VERSION_ADVICE
        if refusal := _GIT_PASSWORD_PATTERN.search(result.stdout + result.stderr):
            raise GitPasswordError(
                f"could not {task_description}: {refusal[0]}", where="controller", fix=GIT_LOGIN_ADVICE
            )
        raise DeploymentError(f"could not {task_description}:\n{output}", where="controller", fix=error_advice)
    return result


@contextmanager
def report_download(report: Callable[[str], None], activity: str, directory: Path) -> Iterator[None]:
    """Report an activity, and then regularly how much has arrived below ``directory``, until the block ends."""
    has_ended = threading.Event()
    size_by_name: dict[str, int] = {}

    def report_sizes() -> None:
        while not has_ended.wait(PROGRESS_INTERVAL_SECONDS):
            for parent, _, names in os.walk(directory):
                for name in names:  # by name, because pip copies what it has fetched
                    with suppress(OSError):
                        size_by_name[name] = max(size_by_name.get(name, 0), Path(parent, name).stat().st_size)
            report(f"{activity}: {sum(size_by_name.values()) >> 20} MiB so far")

    report(activity)
    thread = threading.Thread(target=report_sizes, name="download progress")
    thread.start()
    try:
        yield
    finally:
        has_ended.set()
        thread.join()


def write_lines(path: Path, lines: Iterable[str]) -> str:
    """Write a tool's input file, and return its path. A URL may have a password, so it is never an argument."""
    path.write_text("".join(f"{line}\n" for line in lines), encoding="utf-8")
    return str(path)
