"""Faults of an application's dependency, such as its database."""

from __future__ import annotations

import signal
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node import processes
from sage_lab.faults.on_node.effect import CannotError, wait
from sage_lab.faults.on_node.process_faults import Signalled

DEPENDENCY_HOME = "/var/tmp/sage-dependencies"  # noqa: S108 - on the node
"""Each dependency runs in a subdirectory with its name."""


class DependencySignalled(Signalled):
    """Sends ``signal`` to all processes of the dependency ``name``, or of every dependency if that is empty."""

    def prepare(self) -> dict[str, Any]:
        """Find the processes. Raises CannotError if there are none."""
        found = _find(self.plan["name"])
        if not found:
            raise CannotError("no such dependency runs here; use 'Start Dependency', and target 'dependency NAME'")
        return {"processes": found}


def kill(order: dict[str, str]) -> dict[str, str]:
    """Kill the dependency ``name``, and wait until its processes are gone."""

    def is_gone() -> bool:
        return not sum(processes.send(pid, start, signal.SIGKILL) for pid, start in _find(order["name"]))

    wait(is_gone, f"the dependency {order['name']} still runs")
    return {}


def _find(name: str) -> list[list[int]]:
    """Identify processes by working directory and descent, since servers change their title and process group."""
    directory = Path(DEPENDENCY_HOME, name)
    inside = {pid for pid in processes.all_pids() if _runs_in(pid, directory)}
    found = [pid for pid in processes.all_pids() if inside.intersection(processes.ancestors(pid))]
    return [[pid, start] for pid in sorted(found) if processes.state(pid, start := processes.start_time(pid))]


def _runs_in(pid: int, directory: Path) -> bool:
    try:
        return Path(f"/proc/{pid}/cwd").readlink().is_relative_to(directory)
    except OSError:
        return False
