"""Tell the lab's processes from those of its neighbours, on a machine that others use too."""

from __future__ import annotations

import json
import os
import pwd
from contextlib import suppress
from pathlib import Path

from sage_lab.faults.on_node import processes

DIRECTORIES_VARIABLE = "_SAGE_LAB_RAY_DIRECTORIES"
"""The variable with a JSON list of the lab's Ray directories. It is unset if the whole machine is the lab's."""
_STARTED_FOR_VARIABLE = "SAGE_CLUSTER_TEMP_DIR"


def read_own_directories() -> list[str] | None:
    """Return the lab's Ray directories, or None if the whole machine is the lab's."""
    directories: list[str] | None = json.loads(os.environ.get(DIRECTORIES_VARIABLE, "null"))
    return directories


def list_own_pids() -> list[int]:
    """Return the pids of the cluster's user. On a shared machine, return only those of the lab's Ray."""
    uid = pwd.getpwnam(processes.CLUSTER_USER).pw_uid
    pids = [pid for pid in processes.iter_pids() if processes.read_owner_uid(pid) == uid]
    if (directories := read_own_directories()) is None:
        return pids
    proven_pids = {pid for pid in pids if _runs_in(pid, directories)}
    return [pid for pid in pids if proven_pids.intersection(processes.iter_pid_and_ancestors(pid))]


def find_by_role(role: str) -> list[list[int]]:
    """Return ``[pid, start time]`` for each process of the lab's Ray that has the given role.

    The role is ``raylet``, ``gcs``, ``dashboard``, ``agent`` or ``worker``.
    """
    pids = [pid for pid in list_own_pids() if processes.has_ray_role(role, processes.read_command_line(pid))]
    return [[pid, start] for pid in sorted(pids) if processes.read_state(pid, start := processes.read_start_time(pid))]


def list_running_sessions(directory: Path) -> set[str]:
    """Return the names of the sessions in ``directory`` that a raylet of the lab uses."""
    values = (value for pid, _ in find_by_role("raylet") for value in _list_option_values(pid))
    return {
        Path(value).relative_to(directory).parts[0] for value in values if value.startswith(f"{directory}/session_")
    }


def _runs_in(pid: int, directories: list[str]) -> bool:
    """Return whether a process is a Ray program with its session in one of the directories, or was started for one.

    A process that merely names or reads a file there, such as a log reader, is not.
    """
    prefixes = tuple(f"{path}/session_" for name in directories for path in (name, os.path.realpath(name)))
    argv = processes.read_command_line(pid)
    is_ray_program = any("/ray/" in word or word.startswith("ray.") for word in argv[:5])
    if is_ray_program and any(value.startswith(prefixes) for value in _list_option_values(pid)):
        return True
    with suppress(OSError):  # it has exited
        entries = os.fsdecode(Path(f"/proc/{pid}/environ").read_bytes()).split("\0")
        if any(f"{_STARTED_FOR_VARIABLE}={name}" in entries for name in directories):
            return True
        # A title overwrites the options and the environment, and the process may outlive its raylet.
        for descriptor in Path(f"/proc/{pid}/fd").iterdir() if argv and argv[0].startswith("ray::") else ():
            with suppress(OSError):
                is_written = descriptor.lstat().st_mode & 0o200
                if is_written and str(descriptor.readlink()).startswith(prefixes):
                    return True
    return False


def _list_option_values(pid: int) -> list[str]:
    return [word.partition("=")[2] for word in processes.read_command_line(pid) if word.startswith("--")]
