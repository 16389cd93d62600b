"""Copies the files of finished jobs out of a ``temp_dir`` that a boot empties, while their session runs on.

The next job with the same upload finds its files in place. When the session ends, `equal_files` drops these copies.
"""

from __future__ import annotations

import os
import stat
import time
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session.file_move import copy_file, remove_empty_directories, sync_path
from sage_cluster.on_node.session.job_output import PACKAGE_PARENTS, list_written_files
from sage_cluster.on_node.session.kept_files import COPIES_LINK_NAME, make_unique_path, try_lock_directory
from sage_cluster.on_node.session.private_directories import hide_saved_logs
from sage_cluster.on_node.session.saved_job_files import JOB_FILES_PREFIX
from sage_cluster.on_node.session.session_files import list_mount_points, list_session_log_dirs

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import FinishedJobSpec, JobFilesField, NodeSpec

EMPTIED_DIRECTORIES = ("/tmp/", "/dev/shm/", "/run/")  # noqa: S108


@runs_in("container or host")
def keep_files_of_job(spec: FinishedJobSpec) -> JobFilesField:
    """Make the files that jobs wrote in an upload outlive a boot. Return where they are, if this job wrote any."""
    deadline, job_start = time.monotonic() + spec["timeout"], time.time() - spec["job_seconds"]
    for session, package in _list_uploads(spec):
        with suppress(OSError):
            paths = list_written_files(session, package, list_mount_points()) if package.name == spec["package"] else []
            if any(os.path.getctime(path) > job_start for path in paths):
                place = _copy(spec, session, paths, deadline) / package.relative_to(session)
                return {
                    "job_files": [{"path": str(place), "bytes": sum(map(os.path.getsize, paths)), "is_complete": True}]
                }
    return {}


def keep_files_of_idle_uploads(spec: NodeSpec, timeout: float) -> None:
    """Make the files outlive a boot that jobs wrote in the uploads in which no process works any more."""
    if not _is_emptied_by_boot(spec) or not (uploads := _list_uploads(spec)):
        return
    deadline, directories = time.monotonic() + timeout, []
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError):
            directories.append(f"{os.readlink(f'/proc/{pid}/cwd')}/")
    for session, package in uploads:
        if not any(directory.startswith(f"{package}/") for directory in directories):
            _copy(spec, session, list_written_files(session, package, list_mount_points()), deadline)


def _list_uploads(spec: NodeSpec) -> list[tuple[Path, Path]]:
    sessions = [logs.parent.resolve() for logs in list_session_log_dirs(spec["temp_dir"])[-1:]]
    return [(one, path) for one in sessions for path in one.glob(f"{PACKAGE_PARENTS[0]}/*") if path.is_dir()]


def _is_emptied_by_boot(spec: NodeSpec) -> bool:
    temp_dir, log_dir = (
        f"{os.path.realpath(os.path.expanduser(path))}/" for path in (spec["temp_dir"], spec["log_dir"])
    )
    return temp_dir.startswith(EMPTIED_DIRECTORIES) and not log_dir.startswith(EMPTIED_DIRECTORIES)


def _copy(spec: NodeSpec, session: Path, paths: list[str], deadline: float) -> Path:
    """Return the directory that has all of a session's ``paths``: that of the copies, or else the session."""
    if not paths or not _is_emptied_by_boot(spec):
        return session
    with try_lock_directory(str(session)) as is_free, suppress(OSError):
        link = session / COPIES_LINK_NAME
        if is_free and not link.is_symlink():
            hide_saved_logs(spec)
            link.symlink_to(make_unique_path(Path(spec["log_dir"]).expanduser() / f"{JOB_FILES_PREFIX}{session.name}"))
        destination = os.readlink(link)
        copied = [path for path in paths if is_free and _copy_one(path, destination, session, deadline)]
        remove_empty_directories(destination)
        if copied == paths:
            return Path(destination)
    return session


def _copy_one(path: str, destination: str, session: Path, deadline: float) -> bool:
    """Return whether a current copy is on the disk. On the same disk, that is a hard link, which needs no room."""
    name = os.path.relpath(path, session)
    target, details = f"{destination}/{name}", os.stat(path)
    with suppress(OSError):
        if (os.path.getsize(target), os.stat(target).st_mtime_ns) == (details.st_size, details.st_mtime_ns):
            return True
    with suppress(OSError):
        if time.monotonic() < deadline:
            os.makedirs(destination, stat.S_IRWXU, exist_ok=True)
            os.makedirs(os.path.dirname(target), exist_ok=True)
            try:
                os.link(path, f"{target}.new")
                os.replace(f"{target}.new", target)
            except OSError:
                copy_file(path, destination, [name], deadline)
            sync_path(target)
            sync_path(os.path.dirname(target))
            return True
    return False
