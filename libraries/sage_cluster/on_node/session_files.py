"""The directories that Ray's sessions leave on this node, and their logs."""

from __future__ import annotations

import os
import shutil
import stat
import time
from contextlib import suppress
from pathlib import Path

from sage_cluster.on_node import state_files
from sage_cluster.on_node.sessions import DASHBOARD_COMMAND, is_own

SESSION_NAME = "session_[0-9][0-9][0-9][0-9]-[0-9]*_*_*_[0-9]*"  # session_2026-11-22_16-29-35_019379_4804
WAITING = "saved_"
MOVE_SECONDS = 10.0
"""Logs may be large, and a shared home slow when all nodes write there at once: they must not use up a stop's time."""
CHUNK_BYTES = 2**20
MOUNTS = Path("/proc/self/mounts")


def session_directories(temp_dir: str) -> list[Path]:
    """This user's session directories below ``temp_dir``; links are not followed."""
    return _own_directories(temp_dir, SESSION_NAME)


def session_logs(temp_dir: str) -> list[Path]:
    """Where this user's sessions below ``temp_dir`` have their logs, the newest last."""
    return [one / "logs" for one in session_directories(temp_dir) if (one / "logs").is_dir()]


def _own_directories(place: str, pattern: str) -> list[Path]:
    try:
        return sorted(p for p in Path(place).glob(pattern) if is_own(p) and p.is_dir() and not p.is_symlink())
    except PermissionError:
        return []  # nothing there belongs to this user


def remove_sessions(temp_dir: str, log_dir: str, keep: int) -> list[str]:
    """Delete every session directory of this user below ``temp_dir``, its logs moved to ``log_dir``.

    Only names that Ray itself makes are touched. Of the saved logs the newest ``keep`` sessions stay. Logs that cannot
    be moved wait in ``temp_dir`` for the next time: see `waiting_logs`. Returns the names of the removed sessions;
    one in which another user has files, such as the root of a container, stays with these.
    """
    removed = []
    for directory in session_directories(temp_dir):
        if log_dir and (directory / "logs").is_dir():
            with suppress(OSError):  # as on a disk that has become read-only: the next start names it
                shutil.move(directory / "logs", _new_name(directory.with_name(f"{WAITING}{directory.name}")))
        _remove(directory)
        if not directory.exists():
            removed.append(directory.name)
    for name in ("session_latest", "ray_current_cluster", "prom_metrics_service_discovery.json"):
        leftover = Path(temp_dir) / name
        if is_own(leftover) and (leftover.is_symlink() or leftover.is_file()):
            with suppress(OSError):
                leftover.unlink()
    state_files.remove(temp_dir, DASHBOARD_COMMAND)
    if log_dir:
        _keep_logs(temp_dir, Path(log_dir).expanduser(), keep)
    return removed


def _remove(directory: Path) -> None:
    """Delete a session, with directories that a job made read-only, as Go and conda do with what they download.

    What cannot be deleted stays. So does a file system that a job has mounted there: its files are not the session's.
    """
    mounts, here = MOUNTS.read_text(errors="replace"), " " + str(directory.resolve()).replace(" ", "\\040")
    if f"{here} " in mounts:
        return
    if f"{here}/" in mounts:
        for inner in _own_directories(str(directory), "*"):
            _remove(inner)
        return
    try:
        shutil.rmtree(directory)
    except OSError:
        for place, names, _ in os.walk(directory):
            for path in (Path(place, name) for name in names):
                if is_own(path) and not path.is_symlink():
                    with suppress(OSError):
                        path.chmod(stat.S_IRWXU)
        shutil.rmtree(directory, ignore_errors=True)


def waiting_logs(temp_dir: str) -> list[Path]:
    """Logs of sessions that have ended which could not be moved to where logs are kept, the newest last."""
    return _own_directories(temp_dir, f"{WAITING}{SESSION_NAME}")


def _keep_logs(temp_dir: str, log_dir: Path, keep: int) -> None:
    """Move waiting logs to their place. A home that is full, away or not writable must not keep Ray from ending.

    Nor must a slow one: what takes over MOVE_SECONDS waits on.
    """
    deadline = time.monotonic() + MOVE_SECONDS

    def check_time() -> None:
        if time.monotonic() >= deadline:
            raise TimeoutError

    def copy(source: str, target: str) -> None:
        check_time()  # shutil goes on with the next file after an error, and there may be thousands
        if not Path(source).is_file():
            return  # a pipe would be waited for
        with open(source, "rb") as file, open(target, "wb") as copied:
            while chunk := file.read(CHUNK_BYTES):
                check_time()
                copied.write(chunk)
        shutil.copystat(source, target)

    for logs in waiting_logs(temp_dir):
        with suppress(OSError):
            log_dir.mkdir(parents=True, exist_ok=True)
            place = _new_name(log_dir / logs.name.removeprefix(WAITING))
            try:
                shutil.move(logs, place, copy_function=copy)
            except OSError:
                shutil.rmtree(place, ignore_errors=True)
                raise
    for saved in (session_directories(str(log_dir)), waiting_logs(temp_dir)):
        for old in saved[: max(0, len(saved) - keep)]:
            shutil.rmtree(old, ignore_errors=True)


def _new_name(path: Path) -> Path:
    """The path, numbered after those there are: a head that recovers goes on in a session that has saved logs."""
    taken = sorted(other.name for other in path.parent.glob(f"{path.name}*"))
    if not taken:
        return path
    number = taken[-1].removeprefix(path.name).lstrip("_")
    return path.with_name(f"{path.name}_{int(number or 0) + 1:03}")
