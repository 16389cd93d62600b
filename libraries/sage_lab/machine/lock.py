"""Lets only one process at a time build or remove a lab.

The lock file is next to the lab's directory, and is removed when the lock is released.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from sage_cli.waiting import Deadline, wait_while
from sage_lab.errors import LabBusyError

_MIN_LOCK_FD_NUMBER = 200  # runc uses the low numbers itself

_held_lock_fd_by_path: dict[Path, int] = {}


def get_held_lock_descriptors() -> tuple[int, ...]:
    """Return the file descriptors of the locks that this process holds, so that subprocesses can inherit them."""
    return tuple(_held_lock_fd_by_path.values())


def is_held(path: Path) -> bool:
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    except FileNotFoundError:
        return False
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)  # shared, so concurrent checks do not collide
    except BlockingIOError:
        return True
    finally:
        os.close(descriptor)
    return False


@contextlib.contextmanager
def hold_file_lock(path: Path, *, timeout_seconds: float = 60.0) -> Iterator[None]:
    """Lock a file exclusively for the duration of a ``with`` block.

    Raises LabBusyError if another process still holds the lock after ``timeout_seconds`` seconds.
    """
    if wait_while(lambda: not _try_acquire(path), Deadline(timeout_seconds)):
        raise LabBusyError(
            f"{_describe_lock_holder(path)} is still working on this lab after {timeout_seconds:g} s",
            where=str(path),
            fix="wait for it, or end it, then try again",
        )
    try:
        yield
    finally:
        descriptor = _held_lock_fd_by_path.pop(path)
        path.unlink(missing_ok=True)
        os.close(descriptor)


@contextlib.contextmanager
def hold_host_lock() -> Iterator[None]:
    """Lock the resources that all labs on this machine share. Hold this lock only briefly."""
    descriptor = os.open("/run", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def _try_acquire(path: Path) -> bool:
    """Try to lock a file without blocking. On success, store its descriptor and return True.

    Returns False if another process holds the lock, or if the file has just been removed.
    """
    with contextlib.suppress(BlockingIOError, FileNotFoundError):
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if os.path.samestat(path.stat(), os.fstat(descriptor)):
                os.ftruncate(descriptor, 0)
                os.pwrite(descriptor, f"{os.getpid()}\n".encode(), 0)
                _held_lock_fd_by_path[path] = fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, _MIN_LOCK_FD_NUMBER)
                return True
        finally:
            os.close(descriptor)
    return False


def _describe_lock_holder(path: Path) -> str:
    try:
        pid = path.read_text(encoding="utf-8").strip()
    except FileNotFoundError:
        return "another process"
    return f"process {pid}" if pid else "another process"


def try_lock(file: BinaryIO) -> bool:
    """Lock an open file exclusively unless somebody else has locked it. Return whether that worked."""
    try:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True
