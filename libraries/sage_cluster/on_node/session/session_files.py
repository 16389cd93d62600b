"""Finds and removes Ray's session directories on this node, and saves their logs. `kept_files` saves jobs' files."""

from __future__ import annotations

import os
import re
import shutil
import stat
import time
import zlib
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from itertools import chain, islice
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.log_files import log_limits
from sage_cluster.on_node.session import state_files
from sage_cluster.on_node.session.job_output import isolate_job_files
from sage_cluster.on_node.session.kept_files import make_unique_path, move_job_files, save_job_files, try_lock_directory
from sage_cluster.on_node.session.run_record import remove_run
from sage_cluster.on_node.session.saved_job_files import JOB_FILES_PREFIX
from sage_cluster.on_node.session.sessions import (
    DASHBOARD_COMMAND_FILE,
    Process,
    find_session_symlinks,
    is_owned_by_current_user,
    list_readable_processes,
)
from sage_cluster.on_node.watching.conditions import MIN_FREE_DISK_BYTES, get_disk_space, is_disk_filling

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import LogLimits

SESSION_NAME_GLOB = "session_[0-9][0-9][0-9][0-9]-[0-9]*_*_*_[0-9]*"  # session_2026-11-22_16-29-35_019379_4804
UNARCHIVED_LOG_DIR_PREFIX = "saved_"
LOG_MOVE_TIMEOUT_SECONDS = 10.0
"""Time limit for moving logs, so that a stop finishes even if logs are large or all nodes write to a shared home."""
COPY_CHUNK_BYTES = 2**20
MAX_LOGS_SAVED_BY_REPAIR = 3000
"""The number of log files beyond which pruning and moving them would delay a repair noticeably."""
PARTIAL_COPY_NAME = "partial-copy"
PROC_MOUNTS_PATH = Path("/proc/self/mounts")
LATEST_SESSION_LINK = "session_latest"
NODE_MARKERS_DIR_NAME = "sage_cluster_nodes"
"""A subdirectory of a shared session. Each node keeps a marker file there until its logs are saved."""


def list_session_directories(temp_dir: str) -> list[Path]:
    """Return this user's Ray session directories in ``temp_dir``. Symlinks are not followed."""
    return _find_owned_directories(temp_dir, SESSION_NAME_GLOB)


def list_session_log_dirs(temp_dir: str) -> list[Path]:
    """Return the log directories of this user's Ray sessions in ``temp_dir``, newest last."""
    links = [
        Path(link) for link, target in find_session_symlinks(temp_dir).items() if _is_owned_directory(Path(target))
    ]
    return [
        session_dir / "logs"
        for session_dir in sorted(list_session_directories(temp_dir) + links)
        if (session_dir / "logs").is_dir()
    ]


def create_session_symlinks(temp_dir: str, session_dir: str) -> None:
    """Create symlinks in ``temp_dir`` to a Ray session directory that is located elsewhere.

    The session directory is created if it does not exist yet. Raises OSError.
    """
    marker_path = _get_node_marker_path(temp_dir, Path(session_dir))
    marker_path.parent.mkdir(parents=True, exist_ok=True)
    marker_path.touch()
    for name in (os.path.basename(session_dir), LATEST_SESSION_LINK):
        Path(temp_dir, name).unlink(missing_ok=True)
        Path(temp_dir, name).symlink_to(session_dir)


def symlink_external_session_dirs(temp_dir: str, processes: Sequence[Process]) -> None:
    """Add a symlink in ``temp_dir`` for each session directory that ``processes`` use outside ``temp_dir``.

    These symlinks can be missing if an earlier version of sage-cluster-lab started Ray.
    """
    for session_dir in {process.external_session_dir for process in processes} - {
        "",
        *find_session_symlinks(temp_dir).values(),
    }:
        if _is_owned_directory(Path(session_dir)):
            with suppress(OSError):  # a full disk must not prevent a stop
                create_session_symlinks(temp_dir, session_dir)


def _get_node_marker_path(temp_dir: str, session_dir: Path) -> Path:
    return session_dir / NODE_MARKERS_DIR_NAME / f"{zlib.crc32(os.fsencode(os.path.normpath(temp_dir))):08x}"


def _is_owned_directory(path: Path) -> bool:
    return is_owned_by_current_user(path) and path.is_dir() and not path.is_symlink()


def _find_owned_directories(parent_dir: str, pattern: str) -> list[Path]:
    try:
        return sorted(path for path in Path(parent_dir).glob(pattern) if _is_owned_directory(path))
    except PermissionError:
        return []  # nothing there belongs to this user


def remove_sessions(
    temp_dir: str, log_dir: str, max_saved_sessions: int, limits: LogLimits | None = None, *, is_repair: bool = False
) -> list[str]:
    """Delete this user's Ray sessions in ``temp_dir`` and their spilled objects, and move their logs to ``log_dir``.

    The files that jobs wrote go to ``log_dir`` too. Those that cannot be moved there stay in ``temp_dir``.

    Only paths with the names that Ray creates are touched. A session directory is kept if another node on this machine
    still uses it. It also remains if it contains another user's files, such as those that a container wrote as root.
    Returns the names of the removed sessions.

    See `save_logs` for the other arguments. If there are many logs, a repair leaves that step to the node's watch.
    """
    remove_run(temp_dir)
    initial_unarchived_logs = list_unarchived_log_dirs(temp_dir)
    links = find_session_symlinks(temp_dir).items()
    removed_session_names = [
        Path(link).name
        for link, session_dir in links
        if _detach_from_shared_session(Path(link), Path(session_dir), bool(log_dir))
    ]
    for directory in list_session_directories(temp_dir):
        job_places = isolate_job_files(directory.resolve(), list_mount_points())
        if log_dir and (directory / "logs").is_dir():
            with suppress(OSError):  # The disk may have become read-only. The next start reports that.
                shutil.move(
                    directory / "logs",
                    make_unique_path(directory.with_name(f"{UNARCHIVED_LOG_DIR_PREFIX}{directory.name}")),
                )
        _remove_all_but_job_files(directory.resolve(), job_places, Path(temp_dir))
        if not directory.exists():
            removed_session_names.append(directory.name)
    _remove_ray_discovery_files(Path(temp_dir))
    state_files.remove_state_file(temp_dir, DASHBOARD_COMMAND_FILE)
    for unarchived_log_dir in set(list_unarchived_log_dirs(temp_dir)).difference(initial_unarchived_logs):
        with suppress(OSError):
            os.utime(unarchived_log_dir)  # The age of these logs counts from now.
    deadline = time.monotonic() + LOG_MOVE_TIMEOUT_SECONDS
    if log_dir and not (is_repair and _should_save_logs_later(temp_dir, log_dir, max_saved_sessions)):
        save_logs(temp_dir, log_dir, max_saved_sessions, limits, LOG_MOVE_TIMEOUT_SECONDS)
    # A repair waits for a copy only if Ray needs the room. Otherwise the node's watch makes it.
    may_copy = not is_repair or get_disk_space(temp_dir)[0] < MIN_FREE_DISK_BYTES
    save_job_files(temp_dir, log_dir, deadline - time.monotonic() if may_copy else 0.0)
    return removed_session_names


def _remove_all_but_job_files(session_dir: Path, job_places: Collection[Path], temp_dir: Path) -> None:
    """Delete a session except for ``job_places``, and give the rest its name as saved files in ``temp_dir``.

    A rename needs no free space. If it fails all the same, the files stay in the session for the next attempt.
    """
    if not job_places:
        _remove_session_directory(session_dir)
        return
    mount_points = list_mount_points()
    ancestors = {parent for place in job_places for parent in place.parents if parent.is_relative_to(session_dir)}
    with suppress(OSError):
        session_dir.chmod(stat.S_IRWXU)
        for path in {path for parent in ancestors for path in parent.iterdir()} - {*ancestors, *job_places}:
            if path.is_dir() and not path.is_symlink():
                _remove_session_directory(path)
            else:
                with suppress(OSError):
                    path.unlink()
        # A move to another disk would empty a file system that a job has mounted here.
        if not any(Path(mount_point).is_relative_to(session_dir) for mount_point in mount_points):
            destination = temp_dir / f"{JOB_FILES_PREFIX}{session_dir.name}"
            move_job_files(session_dir, destination, time.monotonic() + LOG_MOVE_TIMEOUT_SECONDS)


def list_mount_points() -> set[str]:
    paths = (os.fsdecode(line.split(b" ")[1]) for line in PROC_MOUNTS_PATH.read_bytes().splitlines())
    return {re.sub(r"\\([0-7]{3})", lambda match: chr(int(match[1], 8)), path) for path in paths}


def list_finished_log_dirs(temp_dir: str, log_dir: str) -> list[Path]:
    """Return the log directories of the sessions that were removed, newest last."""
    return [*list_session_directories(os.path.expanduser(log_dir)), *list_unarchived_log_dirs(temp_dir)]


def save_logs(temp_dir: str, log_dir: str, max_saved_sessions: int, limits: LogLimits | None, timeout: float) -> None:
    """Prune the logs of finished sessions, and move them from ``temp_dir`` to ``log_dir``.

    The logs of the newest ``max_saved_sessions`` sessions are retained. ``limits`` caps their age and total size. Logs
    that cannot be moved within ``timeout`` seconds, or while another process is moving them, stay until the next call.
    """
    with try_lock_directory(temp_dir) as is_free:
        if not is_free:
            return
        if limits:  # Prune first, because moving the logs could fill the disk of log_dir.
            max_bytes, capacity_bytes = limits["max_bytes"], get_disk_space(os.path.expanduser(log_dir))[1]
            log_limits.prune_session_logs(
                list_finished_log_dirs(temp_dir, log_dir),
                max_bytes and log_limits.cap_to_disk(max_bytes, capacity_bytes),
                limits["max_days"],
            )
        _archive_logs(temp_dir, Path(log_dir).expanduser(), max_saved_sessions, timeout)


def _should_save_logs_later(temp_dir: str, log_dir: str, max_saved_sessions: int) -> bool:
    """Return whether there are many log files, and Ray has room to start without their being pruned."""
    if is_disk_filling(temp_dir) or get_disk_space(temp_dir)[0] < MIN_FREE_DISK_BYTES:
        return False
    if len(list_unarchived_log_dirs(temp_dir)) > max_saved_sessions:  # Ray never runs long enough for the watch
        return False
    directories = map(str, list_finished_log_dirs(temp_dir, log_dir))
    files = chain.from_iterable(map(log_limits.iter_file_entries, directories))
    return any(islice(files, MAX_LOGS_SAVED_BY_REPAIR, None))


def _remove_ray_discovery_files(directory: Path) -> None:
    for name in (LATEST_SESSION_LINK, "ray_current_cluster", "prom_metrics_service_discovery.json"):
        leftover = directory / name
        if is_owned_by_current_user(leftover) and (leftover.is_symlink() or leftover.is_file()):
            with suppress(OSError):
                leftover.unlink()


def _detach_from_shared_session(link: Path, session_dir: Path, should_save_logs: bool) -> bool:
    """Remove the symlink to a shared Ray session directory.

    The directory is removed too, unless another node still needs it. Returns whether the directory was removed.
    """
    marker_path = _get_node_marker_path(str(link.parent), session_dir)
    session_exists = _is_owned_directory(session_dir)
    if session_exists and should_save_logs:
        with suppress(OSError):
            saved_log_dir = make_unique_path(link.with_name(f"{UNARCHIVED_LOG_DIR_PREFIX}{link.name}"))
            shutil.copytree(session_dir / "logs", saved_log_dir, symlinks=True, copy_function=_link_or_copy)
    try:
        link.unlink()
        if not session_exists:
            return False
        marker_path.unlink(missing_ok=True)
        with suppress(FileNotFoundError):
            marker_path.parent.rmdir()  # fails for all nodes but the last
    except OSError:
        return False
    live_session_names = {
        process.session for process in list_readable_processes(str(session_dir.parent)) if process.role == "raylet"
    }
    if (
        session_dir.name in live_session_names or (session_dir / "logs" / "gcs_server.out").exists()
    ):  # left to the head to remove
        return False
    job_places = isolate_job_files(session_dir.resolve(), list_mount_points())
    _remove_all_but_job_files(session_dir.resolve(), job_places, link.parent)
    if not (session_dir.parent / LATEST_SESSION_LINK).exists():
        _remove_ray_discovery_files(session_dir.parent)
    return not session_dir.exists()


def _link_or_copy(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:
        shutil.copy2(source, target)


def _remove_session_directory(directory: Path) -> None:
    """Delete as much of a Ray session directory as possible.

    Read-only subdirectories, such as the download caches of Go and conda, are deleted too. A file system that a job has
    mounted inside the directory is left alone, because its files do not belong to the session.
    """
    mounts = PROC_MOUNTS_PATH.read_text(errors="replace")
    mount_table_search_text = " " + str(directory.resolve()).replace(" ", "\\040")
    if f"{mount_table_search_text} " in mounts:
        return
    if f"{mount_table_search_text}/" in mounts:
        for subdirectory in _find_owned_directories(str(directory), "*"):
            _remove_session_directory(subdirectory)
        return
    try:
        shutil.rmtree(directory)
    except OSError:
        for parent, subdirectory_names, _ in os.walk(directory):
            for path in (Path(parent, name) for name in subdirectory_names):
                if is_owned_by_current_user(path) and not path.is_symlink():
                    with suppress(OSError):
                        path.chmod(stat.S_IRWXU)
        shutil.rmtree(directory, ignore_errors=True)


def list_unarchived_log_dirs(temp_dir: str) -> list[Path]:
    """Return the log directories of finished sessions that are still in ``temp_dir``, newest last.

    These directories are waiting to be moved to ``log_dir``.
    """
    return _find_owned_directories(temp_dir, f"{UNARCHIVED_LOG_DIR_PREFIX}{SESSION_NAME_GLOB}")


def _move_directory(source: Path, destination: Path, copy_file: Callable[[str, str], None]) -> None:
    """Move a directory, possibly to another file system. Raises OSError, but always leaves one complete copy."""
    with suppress(OSError):
        source.rename(destination)
        return
    partial_copy = destination.with_name(PARTIAL_COPY_NAME)
    _remove_session_directory(partial_copy)  # the last process may have been killed while it copied
    try:
        partial_copy.mkdir(mode=stat.S_IRWXU)  # the copy gets its source's mode only at the end
        shutil.copytree(source, partial_copy, symlinks=True, copy_function=copy_file, dirs_exist_ok=True)
        partial_copy.rename(destination)
    except OSError:
        _remove_session_directory(partial_copy)
        raise
    _remove_session_directory(source)
    if source.exists():  # Under its old name, the remainder would be archived again, and displace older logs.
        source.rename(source.with_name(f"undeletable-{source.name}"))


def _make_copier(deadline: float) -> Callable[[str, str], None]:
    """Return a function that copies a file, and raises TimeoutError after ``deadline``."""

    def check_deadline() -> None:
        if time.monotonic() >= deadline:
            raise TimeoutError

    def copy_with_deadline(source: str, target: str) -> None:
        check_deadline()  # shutil goes on with the next file after an error, and there may be thousands
        if not Path(source).is_file():
            return  # a pipe would block
        with open(source, "rb") as file, open(target, "wb") as target_file:
            while chunk := file.read(COPY_CHUNK_BYTES):
                check_deadline()
                target_file.write(chunk)
        shutil.copystat(source, target)

    return copy_with_deadline


def _archive_logs(temp_dir: str, log_dir: Path, max_saved_sessions: int, timeout: float) -> None:
    """Move the logs of finished sessions from ``temp_dir`` to ``log_dir``, keeping the newest ``max_saved_sessions``.

    A full, unavailable, read-only or slow ``log_dir`` must not keep the node from stopping. Logs that cannot be moved
    in time are therefore left for the next call.
    """
    copy_file = _make_copier(time.monotonic() + timeout)
    for unarchived_log_dir in list_unarchived_log_dirs(temp_dir):
        with suppress(OSError):
            log_dir.mkdir(parents=True, exist_ok=True)
            destination = make_unique_path(log_dir / unarchived_log_dir.name.removeprefix(UNARCHIVED_LOG_DIR_PREFIX))
            _move_directory(unarchived_log_dir, destination, copy_file)
    for saved_log_dirs in (list_session_directories(str(log_dir)), list_unarchived_log_dirs(temp_dir)):
        for old_log_dir in saved_log_dirs[: max(0, len(saved_log_dirs) - max_saved_sessions)]:
            shutil.rmtree(old_log_dir, ignore_errors=True)
