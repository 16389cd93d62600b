"""Packages for nodes, which have no internet: this machine fetches their wheels from pip's package index."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from sage_cluster.deployment import tools
from sage_lab.machine.namespaces import on_host
from sage_results.recording.verdict import InfraError

Result = TypeVar("Result")
FETCH_SECONDS = 300
NOTE = "fetched.txt"
_outside = ThreadPoolExecutor(max_workers=1)


def stay_outside() -> None:
    """Keep a thread in the network of the calling one, which will enter a lab: without root there is no way back."""
    _outside.submit(int).result()
    tools.launch = lambda argv, **options: outside(lambda: subprocess.run(argv, check=False, **options))


def outside(work: Callable[[], Result]) -> Result:
    """Do work that needs the package index in this machine's own network.

    Calls cannot be nested, and the managers' package tools make their own.
    """
    return _outside.submit(on_host, work).result()


def fetch(directory: Path, *wanted: str) -> list[Path]:
    """The wheels of what is ``wanted``, as ``pip download`` takes it, in a directory that keeps them for the next time.

    None where pip finds that this Python needs none. Raises InfraError when they cannot be had.
    """
    note = directory / NOTE
    if not note.is_file() or note.read_text(encoding="utf-8").split("\n") != list(wanted):
        note.unlink(missing_ok=True)  # whatever fails below, the next call fetches again
        for other in directory.glob("*.whl"):
            other.unlink()
        argv = [sys.executable, "-m", "pip", "download", "--only-binary=:all:", "--dest", str(directory), *wanted]
        try:
            done = outside(
                lambda: subprocess.run(argv, capture_output=True, text=True, timeout=FETCH_SECONDS, check=False)
            )
        except subprocess.TimeoutExpired as error:
            raise InfraError(f"{wanted} were not fetched in {FETCH_SECONDS} s") from error
        if done.returncode:
            raise InfraError(f"{wanted} could not be fetched: {done.stderr[-2000:]}")
        directory.mkdir(parents=True, exist_ok=True)
        note.write_text("\n".join(wanted), encoding="utf-8")
    return sorted(directory.glob("*.whl"))
