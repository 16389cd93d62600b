"""Finds and measures the files that jobs of ended sessions wrote. A status query imports this, so it must stay fast."""

from __future__ import annotations

import os
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.session.sessions import is_owned_by_current_user

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import JobFilesField, SavedJobFiles

JOB_FILES_PREFIX = "job_files_"
"""The prefix to a session's name that marks its jobs' files. No rule for logs matches such a name."""
SCAN_TIMEOUT_SECONDS = 0.05


def list_job_file_dirs(parent: str) -> list[str]:
    """Return this user's directories of saved files in ``parent``, one for each session, newest last."""
    try:
        paths = [os.path.join(parent, name) for name in os.listdir(parent) if name.startswith(JOB_FILES_PREFIX)]
    except OSError:
        return []
    return sorted(path for path in paths if is_owned_by_current_user(path) and _is_plain_directory(path))


def _is_plain_directory(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def measure_directories(directories: list[str], deadline: float) -> tuple[int, bool]:
    """Return the bytes of the files in ``directories``, and whether all were counted before ``deadline``."""
    total_bytes, pending = 0, list(directories)
    while pending:
        with suppress(OSError), os.scandir(pending.pop()) as entries:
            for entry in entries:
                if time.monotonic() > deadline:
                    return total_bytes, False
                if entry.is_dir(follow_symlinks=False):
                    pending.append(entry.path)
                else:
                    total_bytes += entry.stat(follow_symlinks=False).st_size
    return total_bytes, True


def report_job_files(temp_dir: str, log_dir: str) -> JobFilesField:
    """Return the field of a response that says where the saved files are. Without any, there is no field."""
    places: list[SavedJobFiles] = []
    for parent in dict.fromkeys(os.path.expanduser(path).rstrip("/") for path in (log_dir, temp_dir)):
        if directories := list_job_file_dirs(parent):
            size, is_complete = measure_directories(directories, time.monotonic() + SCAN_TIMEOUT_SECONDS)
            path = directories[0] if len(directories) == 1 else f"{parent}/{JOB_FILES_PREFIX}*"
            places.append({"path": path, "bytes": size, "is_complete": is_complete})
    return {"job_files": places} if places else {}
