"""Measures a lab's slowdown: the factor by which all its timeouts are multiplied."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from pathlib import Path

from sage_lab.errors import NodeNotReadyError
from sage_lab.migration import migrate_slowdown_path
from sage_lab.model import Completed

BASELINE_RAY_IMPORT_SECONDS = 1.0
"""The CPU time in seconds that a node of normal speed may take to import Ray. A fast machine needs about half."""
BASELINE_SOCKET_IO_SECONDS = 0.2
"""The CPU time in seconds that a node of normal speed may take for 10,000 socket messages.

A fast machine needs about a quarter.
"""
MAX_SOCKET_IO_SLOWDOWN = 3.0  # Ray spends only part of its time in system calls
# The script times both an import and socket messages, because User Mode Linux computes at full speed but makes system
# calls ten times more slowly. It measures CPU time, so that other load on the host does not affect the result for
# containers. An emulated guest cannot distinguish that load from its own CPU time.
BENCHMARK_SCRIPT = f"""
import ray, select, socket, time
import_seconds = time.process_time()
sender, receiver = socket.socketpair()
with sender, receiver:
    for _ in range(10_000):
        sender.send(b".")
        select.select([receiver], [], [])
        receiver.recv(1)
messages = min((time.process_time() - import_seconds) / {BASELINE_SOCKET_IO_SECONDS}, {MAX_SOCKET_IO_SLOWDOWN})
print("slowdown", max(import_seconds / {BASELINE_RAY_IMPORT_SECONDS}, messages))
"""
_SLOWDOWN_FILE_NAME = "slowdown"
_BENCHMARK_TIMEOUT_SECONDS = 300.0


def measure_slowdown(
    lab_directory: Path, head_name: str, run_python: Callable[[str, float], Completed], cpu_contention_factor: float = 1
) -> float:
    """Benchmark the head node, and return the factor by which to multiply the lab's timeouts.

    ``run_python(source, timeout)`` must run a Python program on the head. ``cpu_contention_factor`` is an extra
    multiplier for labs whose nodes share CPUs. The result is also saved in ``lab_directory``.

    Raises NodeNotReadyError if the head cannot import Ray.
    """
    head_slowdown = _measure_head_slowdown(head_name, run_python)
    if head_slowdown > 1:  # the first import after a boot runs with cold disk and emulator caches
        head_slowdown = min(head_slowdown, _measure_head_slowdown(head_name, run_python))
    slowdown = round(max(1.0, cpu_contention_factor * head_slowdown), 1)
    (lab_directory / _SLOWDOWN_FILE_NAME).write_text(f"{slowdown}\n", encoding="utf-8")
    return slowdown


def _measure_head_slowdown(head_name: str, run_python: Callable[[str, float], Completed]) -> float:
    result = run_python(BENCHMARK_SCRIPT, _BENCHMARK_TIMEOUT_SECONDS)
    slowdown_lines = [line.split() for line in result.stdout.splitlines() if line.startswith("slowdown ")]
    if result.returncode != 0 or not slowdown_lines:
        raise NodeNotReadyError(
            f"it cannot import Ray: {result.stderr.strip()[-500:]}",
            where=head_name,
            fix="check the node's Python environment",
        )
    return float(slowdown_lines[-1][1])


def read_slowdown_factor(lab_directory: Path) -> float:
    """Return the slowdown factor saved in a lab's directory, or 1 if the lab has not been built."""
    with contextlib.suppress(FileNotFoundError):
        return float(migrate_slowdown_path(lab_directory / _SLOWDOWN_FILE_NAME).read_text(encoding="utf-8"))
    return 1.0
