"""Downloads wheels on the local machine for the lab's nodes, which have no internet access."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from pathlib import Path
from typing import TypeVar

from sage_cluster.deployment.tools import FETCH_PREFIX_VARIABLE
from sage_lab.machine.namespaces import call_on_host
from sage_lab.machine.relay import Relay
from sage_results.recording.verdict import InfraError

Result = TypeVar("Result")
DOWNLOAD_TIMEOUT_SECONDS = 300
DOWNLOAD_MARKER_FILE = "fetched.txt"
_host_network_executor = ThreadPoolExecutor(max_workers=1)


def start_host_namespace_thread() -> None:
    """Start helper threads that stay in the host's network namespace, so that packages can be downloaded later.

    Call this before entering a lab's network namespace. A thread started later would inherit the lab's namespace, and
    would need root privileges to leave it.
    """
    _host_network_executor.submit(int).result()
    os.environ[FETCH_PREFIX_VARIABLE] = _start_relay(os.getpid())


@cache
def _start_relay(_pid: int) -> str:
    """Start one relay for each process, as a fork has no threads. Return the command that uses it."""
    relay = Relay()
    relay.serve_in_thread(call_on_host)
    return shlex.join(relay.command)


def run_in_host_network_namespace(function: Callable[[], Result]) -> Result:
    """Call ``function`` in the host's network namespace, where the package index is reachable.

    All calls run on a single thread, so a nested call would deadlock.
    """
    return _host_network_executor.submit(call_on_host, function).result()


def download_wheels(directory: Path, *pip_arguments: str) -> list[Path]:
    """Run ``pip download`` with ``pip_arguments``, and return the paths of the wheels.

    The wheels are cached in ``directory``. The list is empty if no requirement applies to this Python version. Raises
    InfraError if the download fails.
    """
    download_marker_path = directory / DOWNLOAD_MARKER_FILE
    if not download_marker_path.is_file() or download_marker_path.read_text(encoding="utf-8").split("\n") != list(
        pip_arguments
    ):
        download_marker_path.unlink(missing_ok=True)  # if a step below fails, the next call downloads again
        for old_wheel in directory.glob("*.whl"):
            old_wheel.unlink()
        argv = [
            sys.executable,
            "-m",
            "pip",
            "download",
            "--only-binary=:all:",
            "--dest",
            str(directory),
            *pip_arguments,
        ]
        try:
            result = run_in_host_network_namespace(
                lambda: subprocess.run(
                    argv, capture_output=True, text=True, timeout=DOWNLOAD_TIMEOUT_SECONDS, check=False
                )
            )
        except subprocess.TimeoutExpired as error:
            raise InfraError(f"{pip_arguments} were not fetched in {DOWNLOAD_TIMEOUT_SECONDS} s") from error
        if result.returncode:
            raise InfraError(f"{pip_arguments} could not be fetched: {result.stderr[-2000:]}")
        directory.mkdir(parents=True, exist_ok=True)
        download_marker_path.write_text("\n".join(pip_arguments), encoding="utf-8")
    return sorted(directory.glob("*.whl"))
