"""Inspect and signal the processes of this node. A process is identified by its pid and its start time."""

from __future__ import annotations

import contextlib
import os
import signal
from collections.abc import Iterator
from pathlib import Path

CLUSTER_USER = "sage"
RAY_AGENT_PROCESS_TITLES = {"ray::DashboardAgent", "ray::RuntimeEnvAgent"}
_PROCESS_GONE_ERRORS = (FileNotFoundError, ProcessLookupError)


def read_command_line(pid: int) -> list[str]:
    """Return the command line of a process, or its title if it has set one.

    Returns an empty list if the process has exited.
    """
    try:
        return Path(f"/proc/{pid}/cmdline").read_bytes().rstrip(b"\0").decode(errors="replace").split("\0")
    except _PROCESS_GONE_ERRORS:
        return []


def read_state(pid: int, start_time_ticks: int) -> str:
    """Return the one-letter state of a process as ``ps`` shows it, or an empty string if the process has exited."""
    fields = _read_stat_fields(pid)
    if not fields or int(fields[19]) != start_time_ticks or fields[0] in {"Z", "X"}:
        return ""
    return fields[0]


def read_start_time(pid: int) -> int:
    """Return the start time of a process in clock ticks since boot, or 0 if the process does not exist."""
    fields = _read_stat_fields(pid)
    return int(fields[19]) if fields else 0


def read_cpu_seconds(pid: int) -> float:
    """Return the CPU time in seconds that a process has used, or 0 if the process does not exist."""
    fields = _read_stat_fields(pid)
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK") if fields else 0.0


def list_process_group_pids(group_id: int) -> list[int]:
    return [pid for pid in iter_pids() if (fields := _read_stat_fields(pid)) and int(fields[2]) == group_id]


def iter_pids() -> Iterator[int]:
    return (int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit())


def read_owner_uid(pid: int) -> int:
    """Return the uid of a process's owner, or -1 if the process does not exist."""
    try:
        return Path(f"/proc/{pid}").stat().st_uid
    except _PROCESS_GONE_ERRORS:
        return -1


def read_executable_path(pid: int) -> str:
    """Return the path of a process's executable, even if the file has been replaced since the process started.

    Returns an empty string if the process has no executable, has exited, or may not be inspected. On some virtual
    machines, even root may not inspect pid 1.
    """
    try:
        return str(Path(f"/proc/{pid}/exe").readlink()).removesuffix(" (deleted)")
    except (*_PROCESS_GONE_ERRORS, PermissionError):
        return ""


def iter_pid_and_ancestors(pid: int) -> Iterator[int]:
    """Yield ``pid``, then the pid of its parent, and so on up to the node's init process."""
    while pid > 0:
        yield pid
        fields = _read_stat_fields(pid)
        pid = int(fields[1]) if fields else 0


def has_ray_role(role: str, argv: list[str]) -> bool:
    """Return whether ``argv`` is the command line of a Ray process with the given role, such as ``raylet``."""
    if not argv:
        return False
    program = argv[0].rpartition("/")[2]
    if role == "raylet":
        return program == "raylet"
    if role == "gcs":
        return program == "gcs_server"
    if role == "dashboard":
        script = next((argument for argument in argv[1:] if not argument.startswith("-")), "")
        return program.startswith("python") and script.endswith("/ray/dashboard/dashboard.py")
    title = argv[0].strip()
    if role == "agent":
        return title == "ray::DashboardAgent"
    return role == "worker" and title.startswith("ray::") and title not in RAY_AGENT_PROCESS_TITLES


def send_signal(pid: int, start_time_ticks: int, signal_number: signal.Signals) -> bool:
    """Send a signal to the process with the given pid and start time.

    Returns False if the process has exited. Another process that has reused the pid is not signalled.
    """
    if (
        read_start_time(pid) != start_time_ticks or Path(f"/proc/{pid}") not in Path("/proc").iterdir()
    ):  # excludes thread ids
        return False
    try:
        os.kill(pid, signal_number)
    except ProcessLookupError:
        return False
    return True


def kill_process_group(leader_pid: int, start_time_ticks: int) -> bool:
    """Kill a process group, even if its leader has already exited. Return False if the group has no processes."""
    if read_start_time(leader_pid) not in {0, start_time_ticks}:
        return False
    live_pids = [pid for pid in list_process_group_pids(leader_pid) if read_state(pid, read_start_time(pid))]
    if live_pids:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(leader_pid, signal.SIGKILL)
    return bool(live_pids)


def _read_stat_fields(pid: int) -> list[str]:
    try:
        return Path(f"/proc/{pid}/stat").read_text(encoding="utf-8", errors="replace").rpartition(")")[2].split()
    except _PROCESS_GONE_ERRORS:
        return []
