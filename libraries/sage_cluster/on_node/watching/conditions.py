"""Detects problems, such as a full disk, that can keep a node from running tasks even while its raylet responds."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.log_files.log_usage import get_log_size_warnings
from sage_cluster.on_node.session.run_record import read_run_record
from sage_cluster.on_node.session.sessions import create_private_file, find_session_processes, is_owned_by_current_user
from sage_cluster.on_node.starting.ray_arguments import get_option_value
from sage_cluster.on_node.system.cgroups import count_oom_kills
from sage_cluster.on_node.system.ports import is_address_missing

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec
    from sage_cluster.on_node.session.sessions import Process

FILES_MISSING_STATUS = "files missing"
"""The health of a raylet whose sockets or log directory were deleted."""
ADDRESS_LOST_STATUS = "address lost"
"""The health of a raylet whose IP address the machine no longer has."""
SHARED_MEMORY_DIR = "/dev/shm"  # noqa: S108 - where Ray keeps its object store
OOM_KILL_BASELINE_FILE = "session_latest/sage_cluster_oom_kills"
"""The file that stores the OOM kill count from the time when Ray started. The path is relative to temp_dir."""
MIN_FREE_DISK_BYTES = 200_000_000
MIN_FREE_DISK_FRACTION = 0.05
"""Fraction of free disk space below which Ray refuses to spill objects."""
FILLING_DISK_PERCENT = 90


def has_missing_session_files(raylet: Process) -> bool:
    """Return whether one of the raylet's sockets or its log directory has been deleted.

    Without these files, no new task or driver can start. Returns False for a raylet that is still starting and has not
    bound its sockets yet.
    """
    socket_path = raylet.options.get("--raylet-socket-name", "")
    required_paths = (socket_path, raylet.options.get("--store-socket-name"), raylet.options.get("--log-dir"))
    if not socket_path or not any(map(_is_missing, filter(None, required_paths))):
        return False
    with suppress(OSError), open(f"/proc/{raylet.pid}/net/unix", errors="replace") as socket_table:
        return any(line.endswith(f" {socket_path}\n") for line in socket_table)
    return False


def has_tasks_or_actors(temp_dir: str) -> bool:
    """Return whether a worker process of this node runs a task or holds an actor, according to its title."""
    titles = (process.argv[0] for process in find_session_processes(temp_dir) if process.role != "agent")
    return any(title.startswith("ray::") and not title.startswith("ray::IDLE") for title in titles)


def has_lost_address(temp_dir: str, raylet: Process) -> bool:
    """Return whether the machine had the raylet's IP address when it started, and no longer has it.

    Behind NAT, a machine never has the address that Ray uses.
    """
    if not is_address_missing(raylet.address):
        return False
    record = read_run_record(temp_dir)
    return record is not None and record["node_id"] == raylet.node_id and record["has_local_address"]


def _is_missing(path: str) -> bool:
    try:
        os.stat(path)
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def get_disk_space(directory: str) -> tuple[int, int]:
    """Return the free and total bytes of the file system that holds ``directory``. The directory need not exist."""
    disk_stats = _stat_file_system(directory)
    return (
        (disk_stats.f_bavail * disk_stats.f_frsize, disk_stats.f_blocks * disk_stats.f_frsize) if disk_stats else (0, 0)
    )


def get_used_percent(directory: str) -> int:
    """Return how full the disk of ``directory`` is: its share of used space, as `df` counts it, or of used inodes."""
    if not (disk_stats := _stat_file_system(directory)):
        return 0
    used_and_free_counts = (
        (disk_stats.f_blocks - disk_stats.f_bfree, disk_stats.f_bavail),
        (disk_stats.f_files - disk_stats.f_ffree, disk_stats.f_favail),
    )
    return max(100 * used // (used + free) if used > 0 else 0 for used, free in used_and_free_counts)


def is_disk_filling(directory: str) -> bool:
    """Return whether the disk of ``directory`` is close to the level at which Ray stops spilling objects."""
    return get_used_percent(directory) >= FILLING_DISK_PERCENT


def _stat_file_system(directory: str) -> os.statvfs_result | None:
    path_parts = directory.split("/")
    for end in range(len(path_parts), 0, -1):
        with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            return os.statvfs("/".join(path_parts[:end]) or "/")
    return None


def get_noexec_warnings(temp_dir: str) -> list[str]:
    """Return a warning if ``temp_dir`` is mounted noexec, which breaks native code in Ray's runtime environments."""
    if not (disk_stats := _stat_file_system(temp_dir)) or not disk_stats.f_flag & os.ST_NOEXEC:
        return []
    return [
        f"temp_dir {temp_dir} is mounted noexec, so programs and compiled packages in runtime environments (pip, uv, "
        "conda, working_dir) fail; put temp_dir on another file system if jobs use them"
    ]


def save_oom_kill_baseline(temp_dir: str, count: int) -> None:
    """Save the kernel's OOM kill count in Ray's session directory, as the baseline for later warnings.

    A file is used so that the count is still available after the raylet has been killed.
    """
    with suppress(OSError):
        create_private_file(f"{temp_dir}/{OOM_KILL_BASELINE_FILE}", str(count))


def get_oom_warnings(temp_dir: str) -> list[str]:
    """Return a warning if the OOM killer has killed a process since Ray started on this node."""
    if is_owned_by_current_user(path := f"{temp_dir}/{OOM_KILL_BASELINE_FILE}"):
        with suppress(OSError, ValueError), open(path) as file:
            if (new_oom_kill_count := count_oom_kills() - int(file.read())) > 0:
                return [
                    f"this node ran out of memory since Ray started "
                    f"(OOM kills: {new_oom_kill_count}; dmesg names the processes); "
                    "lower num_cpus or object_store_memory, or add memory"
                ]
    return []


def get_storage_warnings(spec: NodeSpec, raylet: Process | None) -> list[str]:
    """Return warnings about low disk space, large logs and an object store that does not fit in shared memory.

    Before Ray has started, pass None as ``raylet`` to check the directory and object store size in ``spec``.
    """
    warnings = []
    directory = raylet.options.get("--temp-dir", spec["temp_dir"]) if raylet else spec["temp_dir"]
    free_bytes, total_bytes = get_disk_space(directory)
    if total_bytes and free_bytes < max(MIN_FREE_DISK_BYTES, MIN_FREE_DISK_FRACTION * total_bytes):
        warnings.append(
            f"the disk of temp_dir {directory} is nearly full: "
            f"{free_bytes / 1e6:.0f} MB of {total_bytes / 1e6:.0f} MB are "
            "free, and Ray cannot spill objects or write logs for long; make room"
        )
    if raylet and (log_dir := raylet.options.get("--log-dir")):
        warnings += get_log_size_warnings(
            log_dir, spec["log_limits"]["max_bytes"] if "log_limits" in spec else None, total_bytes
        )
    shm_free_and_total_bytes = get_disk_space(SHARED_MEMORY_DIR)
    if raylet:
        is_object_store_on_disk = raylet.options.get("--plasma-directory", SHARED_MEMORY_DIR) != SHARED_MEMORY_DIR
    else:
        is_object_store_on_disk = (spec["object_store_memory"] or 0) > shm_free_and_total_bytes[0]
    if is_object_store_on_disk and get_option_value(spec["ray_args"], "--plasma-directory") is None:
        warnings.append(
            f"the object store falls back to the disk, which is slow, as {SHARED_MEMORY_DIR} has only "
            f"{shm_free_and_total_bytes[1] / 1e6:.0f} MB; enlarge it, or lower object_store_memory"
        )
    return warnings
