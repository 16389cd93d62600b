"""Limits on the size and age of Ray's logs."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence
    from pathlib import Path

SECONDS_PER_DAY = 86400
MAX_TRUNCATED_LOG_BYTES = 2**20
TRUNCATION_NOTICE = b"[earlier lines were removed: cluster.log_max_size]\n"
DEFAULT_WARNING_THRESHOLD_BYTES = 10**9
LOG_SCAN_TIMEOUT_SECONDS = 0.2
"""The time limit for measuring a session's logs during a status query. There can be millions of log files."""


def get_log_size_warnings(directory: str, max_bytes: int | None, disk_capacity_bytes: int) -> list[str]:
    """Return a warning if the logs in ``directory`` are too large.

    The limit is ``max_bytes`` or a quarter of the disk, whichever is smaller. ``max_bytes`` defaults to 1 GB.
    """
    deadline = time.monotonic() + LOG_SCAN_TIMEOUT_SECONDS
    total_bytes, largest_size_and_path = 0, (0, "")
    for size_and_path in _iter_file_sizes(directory):
        total_bytes, largest_size_and_path = total_bytes + size_and_path[0], max(largest_size_and_path, size_and_path)
        if time.monotonic() > deadline:
            break
    if total_bytes <= min(max_bytes or DEFAULT_WARNING_THRESHOLD_BYTES, disk_capacity_bytes // 4 or total_bytes):
        return []
    return [
        f"Ray's logs are large: at least {total_bytes / 1e6:.0f} MB, "
        f"of which {largest_size_and_path[0] / 1e6:.0f} MB in {largest_size_and_path[1]}; "
        "empty large files with 'truncate -s 0', or set RAY_ROTATION_MAX_BYTES and RAY_ROTATION_BACKUP_COUNT in env "
        "and restart"
    ]


def prune_session_logs(session_dirs: Sequence[Path], max_bytes: int | None, max_age_days: float | None) -> None:
    """Shrink or delete the logs of finished Ray sessions to meet the size and age limits.

    ``session_dirs`` lists the log directories, oldest first. Sessions older than ``max_age_days`` are deleted.

    The remaining sessions may use ``max_bytes`` in total. Newer sessions take priority. A session that does not fit has
    its largest files truncated. If that is not enough, the session and all older ones are deleted. The newest session
    is an exception: its largest files are deleted instead of the whole session.
    """
    import shutil

    available_bytes = max_bytes
    for session_dir in reversed(session_dirs):
        with suppress(OSError):
            is_expired = max_age_days and time.time() - session_dir.stat().st_mtime > max_age_days * SECONDS_PER_DAY
            if not is_expired and available_bytes is not None and available_bytes >= 0:
                available_bytes -= _shrink_logs(
                    session_dir, available_bytes, may_delete_files=session_dir == session_dirs[-1]
                )
            if is_expired or (available_bytes or 0) < 0:
                shutil.rmtree(session_dir, ignore_errors=True)


def _shrink_logs(session_dir: Path, available_bytes: int, *, may_delete_files: bool) -> int:
    """Try to shrink a session's logs to ``available_bytes``, and return their remaining size in bytes."""
    original_stat = session_dir.stat()
    size_by_path = {path: size for size, path in sorted(_iter_file_sizes(str(session_dir)), reverse=True)}
    total_bytes, tail_bytes = sum(size_by_path.values()), min(MAX_TRUNCATED_LOG_BYTES, available_bytes // 10)
    for path, size in size_by_path.items():
        if total_bytes > available_bytes and size > tail_bytes + len(TRUNCATION_NOTICE):
            with suppress(OSError):
                size_by_path[path] = _truncate_to_tail(path, tail_bytes)
                total_bytes -= size - size_by_path[path]
    for path, size in size_by_path.items():
        if total_bytes > available_bytes and may_delete_files:
            with suppress(FileNotFoundError):
                os.unlink(path)
            total_bytes -= size
    os.utime(session_dir, ns=(original_stat.st_atime_ns, original_stat.st_mtime_ns))
    return total_bytes


def _truncate_to_tail(path: str, tail_bytes: int) -> int:
    with open(path, "rb") as old_file:
        old_file.seek(-tail_bytes, os.SEEK_END)
        tail, mode = old_file.read(tail_bytes), os.fstat(old_file.fileno()).st_mode & 0o777
    os.unlink(path)  # the disk may be full, and the file may be a hard link to another node's live log
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as new_file:
        return new_file.write(TRUNCATION_NOTICE + tail)


def _iter_file_sizes(directory: str) -> Iterator[tuple[int, str]]:
    """Yield the size and path of each regular file in a directory tree. Symlinks are not followed."""
    pending_dirs = [directory]
    while pending_dirs:
        with suppress(OSError), os.scandir(pending_dirs.pop()) as entries:
            for entry in entries:
                with suppress(OSError):
                    if entry.is_dir(follow_symlinks=False):
                        pending_dirs.append(entry.path)
                    elif entry.is_file(follow_symlinks=False):
                        yield entry.stat().st_size, entry.path
