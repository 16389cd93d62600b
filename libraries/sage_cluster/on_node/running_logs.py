"""Keeps the logs of a running Ray within their limit. No file is deleted while a process uses it."""

from __future__ import annotations

import math
import os
import re
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.conditions import get_disk_space, is_disk_filling
from sage_cluster.on_node.log_limits import (
    BLOCK_BYTES,
    JOB_OUTPUT_PREFIX,
    MAX_TRUNCATED_LOG_BYTES,
    cap_to_disk,
    get_tail_bytes,
    iter_log_files,
    shrink_logs,
)
from sage_cluster.on_node.log_usage import measure_log_usage
from sage_cluster.on_node.processes import list_open_files
from sage_cluster.on_node.sessions import is_owned_by_current_user, list_readable_processes

if TYPE_CHECKING:
    from collections.abc import Sequence

    from sage_cluster.on_node.log_limits import LogFile

TARGET_FRACTION = 0.9
"""The share of the limit that pruning aims at, so that the logs are still within the limit at the next pass."""
MIN_IDLE_SECONDS = 10.0
"""The time for which a log is kept after its last line, so that Ray's log monitor can forward that line."""
LOG_NAME_PATTERN = re.compile(r"\.(out|err|log)(\.\d+)?$")
WORKER_PID_PATTERN = re.compile(r"worker.*[-_](\d+)\.(?:out|err|log)$", re.IGNORECASE)
FALLOCATE_PUNCH_HOLE_AND_KEEP_SIZE = 3


def prune_running_logs(log_dir: str, max_bytes: int) -> None:
    """Prune the logs of ended processes until ``log_dir`` is within ``max_bytes`` and a quarter of its disk.

    If the logs that are in use endanger the disk by themselves, their beginnings are freed.
    """
    if any(os.path.islink(path) for path in (log_dir, os.path.dirname(log_dir))):
        return
    directory, capacity_bytes = os.path.realpath(log_dir), get_disk_space(log_dir)[1]
    limit = cap_to_disk(max_bytes, capacity_bytes)
    target_bytes = int(TARGET_FRACTION * limit)
    files = list(iter_log_files(directory, limit, counts_holes=False))
    excess_bytes = sum(size for _, size, _ in files) - target_bytes
    if excess_bytes > 0:
        unused_logs, used_logs, monitored_paths = _split_by_use(sorted(files), directory)

        def delete(path: str) -> None:
            _delete_own_file(path, should_empty=path in monitored_paths)

        excess_bytes, deleted_paths = shrink_logs(unused_logs, excess_bytes, limit, _free_beginning, delete)
        takes_quarter_of_disk = 0 < capacity_bytes // 4 < target_bytes + excess_bytes
        if excess_bytes > 0 and (takes_quarter_of_disk or is_disk_filling(directory)):
            _cut_largest_logs(used_logs, excess_bytes, get_tail_bytes(limit))
        files = [file for file in files if file[2] not in deleted_paths]
    measure_log_usage(log_dir, files, math.inf)


def _split_by_use(files: Sequence[LogFile], directory: str) -> tuple[list[LogFile], list[LogFile], set[str]]:
    """Return the logs that no process uses, the other logs, and the paths that Ray's log monitor has open.

    The log monitor does not count as a user, because it keeps logs open long after their workers have ended. Files
    that are not named like logs, such as profiles, are in neither list.
    """
    open_paths: set[str] = set()
    monitored_paths: set[str] = set()
    live_pids = set()
    for process in list_readable_processes(directory):
        live_pids.add(str(process.pid))
        for path in list_open_files(process.pid):
            is_only_monitored = process.role == "log_monitor" and os.path.basename(path).startswith("worker-")
            (monitored_paths if is_only_monitored else open_paths).add(path)
    unused_logs: list[LogFile] = []
    used_logs: list[LogFile] = []
    idle_before = time.time() - MIN_IDLE_SECONDS
    for file in files:
        modified_at, _, path = file
        name = path.rpartition("/")[2]
        if LOG_NAME_PATTERN.search(name):
            # A process can hide its open files, but a worker's log has its pid in the name.
            pid_match = None if name.startswith(JOB_OUTPUT_PREFIX) else WORKER_PID_PATTERN.search(name)
            is_used = path in open_paths or modified_at > idle_before or bool(pid_match and pid_match[1] in live_pids)
            (used_logs if is_used else unused_logs).append(file)
    return unused_logs, used_logs, monitored_paths


def _cut_largest_logs(files: Sequence[LogFile], excess_bytes: int, tail_bytes: int) -> None:
    for _, size, path in sorted(files, key=lambda file: -file[1]):
        if excess_bytes <= 0 or size <= tail_bytes:
            return
        with suppress(OSError):
            excess_bytes -= size - _free_beginning(path, tail_bytes)


def _delete_own_file(path: str, *, should_empty: bool) -> None:
    """Delete one of this user's files. ``should_empty`` frees its space although a reader has it open."""
    file_stat = os.lstat(path)
    if file_stat.st_uid != os.geteuid():
        raise PermissionError(path)
    if should_empty and file_stat.st_nlink == 1:
        os.close(os.open(path, os.O_WRONLY | os.O_TRUNC | os.O_NOFOLLOW | os.O_NONBLOCK))
    os.unlink(path)


def _free_beginning(path: str, tail_bytes: int) -> int:
    """Free the space of all but the end of a log, and return the space that it still occupies. Raises OSError.

    The beginning becomes a hole. The file keeps its length, so its writer and its followers keep their positions.
    """
    import ctypes

    if not is_owned_by_current_user(path):
        raise PermissionError(path)
    descriptor = os.open(path, os.O_WRONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
    try:
        file_stat = os.fstat(descriptor)
        if file_stat.st_nlink > 1 or file_stat.st_size <= MAX_TRUNCATED_LOG_BYTES:
            raise PermissionError(path)  # another name's content would go too, or too little is gained
        hole_bytes = (file_stat.st_size - tail_bytes) // BLOCK_BYTES * BLOCK_BYTES
        libc = ctypes.CDLL(None, use_errno=True)
        fallocate = getattr(libc, "fallocate64", None) or libc.fallocate
        if fallocate(descriptor, FALLOCATE_PUNCH_HOLE_AND_KEEP_SIZE, ctypes.c_int64(0), ctypes.c_int64(hole_bytes)):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
        return file_stat.st_size - hole_bytes
    finally:
        os.close(descriptor)
