"""Inspect a node's state, in order to detect changes that remain after a fault has been healed."""

from __future__ import annotations

import contextlib
import hashlib
import os
import pwd
import re
import time
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from sage_lab.faults.on_node import lease, network_faults, ownership, processes, sshd
from sage_lab.faults.on_node.environment_faults import STALE_SESSION_NAME
from sage_lab.faults.on_node.sockets import find_listeners

if TYPE_CHECKING:
    from sage_lab.faults.on_node.protocol import NodeObservation

FILES_CHECKED_FOR_CHANGES = (
    "/home/sage/.ssh/authorized_keys",
    "/etc/ssh/ssh_host_ed25519_key.pub",
    "/opt/conda/envs/sage/bin/ray",
    "/opt/conda/etc/profile.d/conda.sh",
    "/usr/local/bin/nvidia-smi",
)
"""Files whose content a fault may change."""
DIRECTORIES_CHECKED_FOR_LEFTOVERS = (
    "/home/sage/.ssh",
    "/etc/ssh",
    "/etc/ssh/sshd_config.d",
    "/mnt/shared",
    "/opt",
    "/opt/conda/envs/sage/bin",
    "/usr/local/bin",
    "/",
    "/tmp",  # noqa: S108 - on the node
    "/var/tmp",  # noqa: S108
    "/tmp/ray",  # noqa: S108
)
"""Directories where a fault may leave files of its own."""
NORMALLY_GROWING_DIRECTORIES = ("/tmp/ray", "/home/sage/.sage/logs", "/var/log")  # noqa: S108 - on the node
"""Directories that grow even without faults.

They hold Ray's sessions, the logs that the cluster managers save, and the system logs (about 16 MB per boot).
"""
_FAULT_FILE_SUBSTRING = "sage-fault-"
FAULT_LABEL, CHECK_LABEL = "sage-lab-fault", "sage-lab-check"
"""The words on the command lines of the lab's programs that change a node, and of those that only inspect it."""
FAULT_ARTIFACT_PATTERN = re.compile(r"sage[-_](lab-)?fault")
"""Matches the names of objects that faults create, and `FAULT_LABEL`."""
_CRON_PROGRAM_NAMES = {"cron", "crond", "atd"}
_SERVICE_CGROUP_PATTERN = re.compile(r":/(?:init\.scope|system\.slice/(?:[^/]+\.slice/)?(?!sshd?[.@])[^/]+\.service)")


def collect_node_state(_: object) -> NodeObservation:
    """Return a snapshot of this node's state, for detecting changes that a fault has left behind.

    Some files grow in normal operation: Ray's session files, logs, and deleted files that are still open. Their size is
    added to the reported free disk space, so that their growth is not blamed on a fault. (When shared memory is full,
    Ray stores objects in files that it deletes but keeps open.)
    """
    disk_path = "/var/tmp"  # noqa: S108 - on the node, where / may be read-only
    disk_stats = os.statvfs(disk_path)
    cluster_user_uid = pwd.getpwnam(processes.CLUSTER_USER).pw_uid
    user_pids = [pid for pid in processes.iter_pids() if processes.read_owner_uid(pid) == cluster_user_uid]
    normal_growth_bytes = sum(
        measure_directory_bytes(directory, disk_path) for directory in NORMALLY_GROWING_DIRECTORIES
    ) + measure_deleted_file_bytes(user_pids, disk_path)
    state: NodeObservation = {
        "tables": network_faults.list_nft_tables(),
        "legacy_tables": _list_iptables_tables(),
        "queues": network_faults.list_all_qdiscs(),
        "mounts": sorted(line.split()[4] for line in _read_lines("/proc/self/mountinfo")),
        "stopped": _list_suspended_processes(),
        "foreign": _find_unexpected_processes(),
        "free": disk_stats.f_bavail * disk_stats.f_frsize + normal_growth_bytes,
        "clock": time.time(),
        "files": {path: _hash_file(Path(path)) for path in FILES_CHECKED_FOR_CHANGES},
        "leftovers": _find_leftover_files(),
        "process_limit": _read_process_limit(),
        "sshd": bool(find_listeners(sshd.SSH_PORT)),
    }
    return state if ownership.read_own_directories() is None else _omit_neighbours(state)


def _omit_neighbours(state: NodeObservation) -> NodeObservation:
    """Keep only what the lab can have caused. On a shared machine, others start programs, mount and fill disks."""
    own_pids = set(map(str, ownership.list_own_pids()))
    return {
        **state,
        "tables": [table for table in state["tables"] if FAULT_ARTIFACT_PATTERN.search(table)],
        "legacy_tables": [],
        "mounts": [],
        "stopped": [process for process in state["stopped"] if process.split()[0] in own_pids],
        "foreign": {key: line for key, line in state["foreign"].items() if FAULT_ARTIFACT_PATTERN.search(line)},
        "free": 0,
    }


def _list_iptables_tables() -> list[str]:
    return sorted(line for name in ("ip_tables_names", "ip6_tables_names") for line in _read_lines(f"/proc/net/{name}"))


def _list_suspended_processes() -> list[str]:
    descriptions = []
    for pid in processes.iter_pids():
        if processes.read_state(pid, processes.read_start_time(pid)) == "T":
            descriptions.append(f"{pid} {' '.join(processes.read_command_line(pid))[:80]}")
    return sorted(descriptions)


def list_cluster_processes(_: object) -> dict[str, list[tuple[int, str]]]:
    """List the pid and name of each process that the cluster's user runs; on a shared machine, for the lab.

    The SSH server's processes, this process and its ancestors are left out.
    """
    excluded_pids = set(processes.iter_pid_and_ancestors(os.getpid()))
    user_processes = [
        (pid, _read_first_line(f"/proc/{pid}/comm"))
        for pid in ownership.list_own_pids()
        if pid not in excluded_pids
        and not sshd.is_server_process(pid)
        and processes.read_state(pid, processes.read_start_time(pid))
    ]
    return {"processes": sorted(user_processes)}


def _find_unexpected_processes() -> dict[str, str]:
    """Return the command lines of unexpected processes, keyed by ``<pid>.<start time>``.

    The expected processes are those of the cluster's user, the operating system, the SSH server and the checks.
    """
    cluster_user_uid = pwd.getpwnam(processes.CLUSTER_USER).pw_uid
    excluded_pids = set(processes.iter_pid_and_ancestors(os.getpid()))
    command_by_process = {}
    for pid in processes.iter_pids():
        start_time, argv = processes.read_start_time(pid), processes.read_command_line(pid)
        is_kernel_thread = argv == [""]
        if (
            pid in excluded_pids
            or sshd.is_server_process(pid)  # asked now, because a login may have begun during this search
            or is_kernel_thread
            or _find_label(argv) == CHECK_LABEL
            or "/containerd-shim" in processes.read_executable_path(pid)  # the container's own processes still count
            or processes.read_owner_uid(pid) == cluster_user_uid
            or not processes.read_state(pid, start_time)
        ):
            continue
        if not is_system_process(
            _read_lines(f"/proc/{pid}/cgroup"),
            map(processes.read_executable_path, processes.iter_pid_and_ancestors(pid)),
        ):
            command_by_process[f"{pid}.{start_time}"] = _find_label(argv) or " ".join(argv)[:80]
    return command_by_process


def _find_label(argv: list[str]) -> str:
    """Return the label of one of the lab's programs, or of a command that starts one. Others have none."""
    match = re.search(rf" -I -S -X ({CHECK_LABEL}|{FAULT_LABEL}=\w+) -c ", " ".join(argv))
    return match[1] if match else ""


def measure_directory_bytes(directory: str, disk_path: str) -> int:
    """Return the disk space in bytes that the files in a directory tree use.

    Returns 0 if the directory does not exist, or is not on the same device as ``disk_path``.
    """
    if not Path(directory).is_dir() or Path(directory).stat().st_dev != Path(disk_path).stat().st_dev:
        return 0
    used_bytes = 0
    for parent, _, files in os.walk(directory):
        for name in files:
            with contextlib.suppress(FileNotFoundError):  # Ray writes and deletes meanwhile
                used_bytes += os.lstat(f"{parent}/{name}").st_blocks * 512  # 512-byte blocks, see stat(2)
    return used_bytes


def measure_deleted_file_bytes(pids: Iterable[int], disk_path: str) -> int:
    """Return the disk space in bytes of the deleted files that the given processes still have open.

    Only files on the same file system as ``disk_path`` are counted.
    """
    # Compare file system IDs, because files and directories have different device numbers on a container's overlay.
    file_system_id = os.statvfs(disk_path).f_fsid
    bytes_by_inode = {}
    for pid in pids:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the process may exit meanwhile
            for descriptor_path in Path(f"/proc/{pid}/fd").iterdir():
                with contextlib.suppress(FileNotFoundError):
                    file_stats = descriptor_path.stat()
                    is_deleted_but_allocated = file_stats.st_nlink == 0 and file_stats.st_blocks > 0
                    if is_deleted_but_allocated and os.statvfs(descriptor_path).f_fsid == file_system_id:
                        bytes_by_inode[file_stats.st_ino] = file_stats.st_blocks * 512
    return sum(bytes_by_inode.values())


def is_system_process(cgroup_lines: Iterable[str], executable_paths: Iterable[str]) -> bool:
    """Return whether a process belongs to the operating system, for example to systemd, udev or cron.

    ``cgroup_lines`` holds the lines of the process's /proc/PID/cgroup. ``executable_paths`` holds the executables of
    the process and its ancestors.

    The SSH service's cgroup does not count as part of the operating system. If sshd runs without PAM, that cgroup also
    contains the commands that users run over SSH.
    """
    is_systemd_service = any(_SERVICE_CGROUP_PATTERN.search(line) for line in cgroup_lines)
    return is_systemd_service or any(program.rpartition("/")[2] in _CRON_PROGRAM_NAMES for program in executable_paths)


def _find_leftover_files() -> list[str]:
    paths = list(lease.LEASE_DIRECTORY.iterdir()) if lease.LEASE_DIRECTORY.is_dir() else []
    for directory in map(Path, {*DIRECTORIES_CHECKED_FOR_LEFTOVERS, *(ownership.read_own_directories() or ())}):
        if directory.is_dir():
            paths += [
                entry
                for entry in directory.iterdir()
                if _FAULT_FILE_SUBSTRING in entry.name or entry.name == STALE_SESSION_NAME
            ]
    return sorted(str(path) for path in paths)


def _read_process_limit() -> str:
    for path in ("/sys/fs/cgroup/pids/pids.max", "/sys/fs/cgroup/pids.max"):
        if Path(path).exists():
            return Path(path).read_text(encoding="utf-8").strip()
    return ""


def _hash_file(path: Path) -> str:
    try:
        return hashlib.sha256(path.read_bytes()).hexdigest()
    except FileNotFoundError:
        return "missing"


def _read_first_line(path: str) -> str:
    return next(iter(_read_lines(path)), "")


def _read_lines(path: str) -> list[str]:
    try:
        return Path(path).read_text(encoding="utf-8", errors="replace").splitlines()
    except (FileNotFoundError, ProcessLookupError):
        return []
