"""Limits on the size and age of Ray's logs, and the order in which logs are given up."""

from __future__ import annotations

import os
import re
import time
from contextlib import suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

    LogFile = tuple[float, int, str]  # modification time, size in bytes, path

SECONDS_PER_DAY = 86400
MAX_TRUNCATED_LOG_BYTES = 2**20
TRUNCATION_NOTICE = b"[earlier lines were removed: cluster.log_max_size]\n"
BLOCK_BYTES = 4096
JOB_OUTPUT_PREFIX = "job-driver-"
SERVER_LOG_PATTERN = re.compile(
    r"(?:\w+-cut\d+-)?"
    r"(raylet|gcs_server|dashboard\w*|runtime_env_agent|log_monitor|monitor|ray_client_server)(\.\d+)?\.(out|err|log)"
)


def cap_to_disk(max_bytes: int, disk_capacity_bytes: int) -> int:
    """Return ``max_bytes`` or a quarter of the disk, whichever is smaller. A capacity of 0 means unknown."""
    return min(max_bytes, disk_capacity_bytes // 4 or max_bytes)


def prune_session_logs(session_dirs: Sequence[Path], max_bytes: int | None, max_age_days: float | None) -> None:
    """Shrink or delete the logs of finished Ray sessions to meet the size and age limits.

    ``session_dirs`` lists the log directories, oldest first. Sessions older than ``max_age_days`` are deleted. The
    others may use ``max_bytes`` in total; see `shrink_logs`.
    """
    import shutil

    stat_by_session = {}
    for session_dir in session_dirs:
        with suppress(OSError):
            session_stat = session_dir.stat()
            if max_age_days and time.time() - session_stat.st_mtime > max_age_days * SECONDS_PER_DAY:
                shutil.rmtree(session_dir, ignore_errors=True)
            else:
                stat_by_session[session_dir] = session_stat
    if max_bytes is None:
        return
    files_by_session = {path: sorted(iter_log_files(str(path), max_bytes)) for path in stat_by_session}
    all_files = [file for files in files_by_session.values() for file in files]
    excess_bytes = sum(size for _, size, _ in all_files) - max_bytes
    deleted_paths = shrink_logs(all_files, excess_bytes, max_bytes, _truncate_to_tail, os.unlink)[1]
    for session_dir, files in files_by_session.items():
        remaining_paths = [path for _, _, path in files if path not in deleted_paths]
        has_lost_files = len(remaining_paths) < len(files)
        if has_lost_files and session_dir != session_dirs[-1] and not any(map(_get_importance, remaining_paths)):
            shutil.rmtree(session_dir, ignore_errors=True)
        else:
            with suppress(OSError):  # a session's age counts from its end
                session_stat = stat_by_session[session_dir]
                os.utime(session_dir, ns=(session_stat.st_atime_ns, session_stat.st_mtime_ns))


def shrink_logs(
    files: Sequence[LogFile],
    excess_bytes: int,
    max_bytes: int,
    cut: Callable[[str, int], int],
    delete: Callable[[str], None],
) -> tuple[int, set[str]]:
    """Free ``excess_bytes`` from ``files``, listed oldest first. Return the remaining excess and the deleted paths.

    ``cut`` keeps the given number of bytes at the end of a file, and returns its new size. The steps are:

    1. Cut each file that takes over a quarter of ``max_bytes``, so that it does not displace all others.
    2. Delete the logs of worker processes and other ordinary files.
    3. Cut jobs' output, then the logs of Ray's servers.
    4. Delete those too, in the same order.
    """
    if excess_bytes <= 0:
        return excess_bytes, set()
    size_by_path = {path: size for _, size, path in files}
    paths_by_importance: tuple[list[str], ...] = ([], [], [])
    for path in size_by_path:
        paths_by_importance[_get_importance(path)].append(path)
    ordinary_paths, important_paths = paths_by_importance[0], paths_by_importance[1] + paths_by_importance[2]
    huge_paths = [path for path, size in size_by_path.items() if size > max_bytes // 4]
    tail_bytes, deleted_paths = get_tail_bytes(max_bytes), set()
    steps = ((huge_paths, False), (ordinary_paths, True), (important_paths, False), (important_paths, True))
    for paths, should_delete in steps:
        for path in paths:
            if excess_bytes <= 0:
                break
            size = size_by_path[path]
            try:
                if should_delete:
                    delete(path)
                    deleted_paths.add(path)
                    size_by_path[path] = 0
                elif size > tail_bytes + len(TRUNCATION_NOTICE):
                    size_by_path[path] = cut(path, tail_bytes)
            except FileNotFoundError:
                size_by_path[path] = 0
            except OSError:
                continue
            excess_bytes -= size - size_by_path[path]
    return excess_bytes, deleted_paths


def get_tail_bytes(max_bytes: int) -> int:
    """Return how much of its end a log keeps when it is cut."""
    return min(MAX_TRUNCATED_LOG_BYTES, max_bytes // 10)


def _get_importance(path: str) -> int:
    """Return 2 for the log of one of Ray's servers, 1 for a job's output, and 0 for any other file."""
    name = path.rpartition("/")[2]
    return 2 if SERVER_LOG_PATTERN.fullmatch(name) else int(name.startswith(JOB_OUTPUT_PREFIX))


def _truncate_to_tail(path: str, tail_bytes: int) -> int:
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW), "rb") as old_file:
        old_stat = os.fstat(old_file.fileno())
        old_file.seek(-tail_bytes, os.SEEK_END)
        tail = old_file.read(tail_bytes)
    os.unlink(path)  # the disk may be full, and the file may be a hard link to another node's live log
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, old_stat.st_mode & 0o777), "wb") as new_file:
        size = new_file.write(TRUNCATION_NOTICE + tail)
    os.utime(path, ns=(old_stat.st_atime_ns, old_stat.st_mtime_ns))
    return size


def iter_log_files(directory: str, max_bytes: int) -> Iterator[LogFile]:
    """Yield each regular file in a directory tree, with the size that counts towards the limit ``max_bytes``.

    A small file counts as a block, so that the limit bounds the number of files too.
    """
    min_size = min(BLOCK_BYTES, max_bytes // 1000)
    for entry in iter_file_entries(directory):
        try:
            file_stat = entry.stat(follow_symlinks=False)
        except OSError:
            continue
        yield file_stat.st_mtime, max(file_stat.st_size, min_size), entry.path


def iter_file_entries(directory: str) -> Iterator[os.DirEntry[str]]:
    """Yield each regular file in a directory tree. Symlinks are not followed, and mounts are not entered."""
    pending_dirs = [directory]
    while pending_dirs:
        with suppress(OSError), os.scandir(pending_dirs.pop()) as entries:
            for entry in entries:
                if entry.is_file(follow_symlinks=False):
                    yield entry
                elif entry.is_dir(follow_symlinks=False) and not os.path.ismount(entry.path):
                    pending_dirs.append(entry.path)
