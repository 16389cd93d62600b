"""Faults of an application's dependency, such as its database."""

from __future__ import annotations

import pwd
import signal
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node import processes
from sage_lab.faults.on_node.effect import CannotApplyFaultError, wait_until
from sage_lab.faults.on_node.process_faults import SignalEffect

DEPENDENCIES_DIRECTORY = "/var/tmp/sage-dependencies"  # noqa: S108 - on the node
"""The parent directory of all dependencies. Each dependency runs in a subdirectory that is named after it."""


class DependencySignalEffect(SignalEffect):
    """Sends a signal to all processes of a server that the application depends on.

    The option ``name`` selects the server. If it is empty, all such servers on the node are signalled.
    """

    def prepare(self) -> dict[str, Any]:
        """Find the dependency's processes. Raises CannotApplyFaultError if there are none."""
        matching_processes = _find_dependency_processes(self.plan["name"])
        if not matching_processes:
            raise CannotApplyFaultError(
                "no such dependency runs here; use 'Start Dependency', and target 'dependency NAME'"
            )
        return {"processes": matching_processes}


def kill_dependency(request: dict[str, str]) -> dict[str, str]:
    """Kill all processes of the server ``request["name"]``, such as a database, and wait until they have exited."""

    def kill_and_check_exited() -> bool:
        return not sum(
            processes.send_signal(pid, start_time, signal.SIGKILL)
            for pid, start_time in _find_dependency_processes(request["name"])
        )

    wait_until(kill_and_check_exited, f"the dependency {request['name']} still runs")
    return {}


def _find_dependency_processes(dependency_name: str) -> list[list[int]]:
    """Return the pid and start time of each process of the named server, such as a database.

    A process matches if its working directory, or that of an ancestor process, is inside the server's directory.
    Matching by process title or process group would be unreliable, because servers change both.
    """
    directory = Path(DEPENDENCIES_DIRECTORY, dependency_name)
    uid = pwd.getpwnam(processes.CLUSTER_USER).pw_uid
    pids_with_matching_cwd = {
        pid for pid in processes.iter_pids() if processes.read_owner_uid(pid) == uid and _has_cwd_under(pid, directory)
    }
    pids = [
        pid
        for pid in processes.iter_pids()
        if pids_with_matching_cwd.intersection(processes.iter_pid_and_ancestors(pid))
    ]
    return [
        [pid, start_time]
        for pid in sorted(pids)
        if processes.read_state(pid, start_time := processes.read_start_time(pid))
    ]


def _has_cwd_under(pid: int, directory: Path) -> bool:
    try:
        return Path(f"/proc/{pid}/cwd").readlink().is_relative_to(directory)
    except OSError:
        return False
