"""Downloads wheels on the local machine for the lab's nodes, which have no internet access."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from sage_cluster.deployment import tools
from sage_lab.machine.namespaces import call_on_host
from sage_results.recording.verdict import InfraError

Result = TypeVar("Result")
DOWNLOAD_TIMEOUT_SECONDS = 300
DOWNLOAD_MARKER_FILE = "fetched.txt"
_host_network_executor = ThreadPoolExecutor(max_workers=1)


def start_host_namespace_thread() -> None:
    """Start a helper thread that stays in the host's network namespace, so that it can download packages later.

    Call this before entering a lab's network namespace. A thread started later would inherit the lab's namespace, and
    would need root privileges to leave it.
    """
    _host_network_executor.submit(int).result()
    tools.run_subprocess = lambda argv, **options: run_in_host_network_namespace(
        lambda: subprocess.run(argv, check=False, **options)
    )


def run_in_host_network_namespace(function: Callable[[], Result]) -> Result:
    """Call ``function`` in the host's network namespace, where the package index is reachable.

    All calls run on a single thread, so a nested call would deadlock. In particular, ``function`` must not use the
    packaging tools of `sage_cluster`, because they call `run_in_host_network_namespace` to start their subprocesses.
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
