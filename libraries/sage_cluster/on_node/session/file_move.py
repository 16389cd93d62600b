"""Moves a tree to another disk file by file, so that a move that runs out of time goes on where it stopped."""

from __future__ import annotations

import errno
import os
import shutil
import stat
import time
from contextlib import suppress

from sage_cluster.on_node.watching.conditions import MIN_FREE_DISK_BYTES, get_disk_space

CHUNK_BYTES = 2**20
BATCH_BYTES, BATCH_FILES = 64 * CHUNK_BYTES, 500
"""The most that is copied before it is synced. One late sync of everything could miss the deadline."""
PARTIAL_DIR_NAME = ".partial-copies"
"""The directory of unfinished copies. Each is named by its source's inode, and by the bytes that are on the disk."""


def move_files(source: str, destination: str, deadline: float) -> None:
    """Move what can be moved before ``deadline``. A file leaves ``source`` only once its copy is on the disk.

    Links, hard links and holes stay what they are. Pipes and sockets are dropped.
    """
    batch: list[str] = []
    batch_bytes = 0
    for names in _group_by_inode(source):
        if time.monotonic() >= deadline:
            break
        with suppress(OSError):  # a file that cannot be read, or finds no room, holds back no other
            batch_bytes += copy_file(f"{source}/{names[0]}", destination, names, deadline)
            batch += names
        if batch_bytes >= BATCH_BYTES or len(batch) >= BATCH_FILES:
            _finish_batch(source, destination, batch)
            batch, batch_bytes = [], 0
    _finish_batch(source, destination, batch)
    remove_empty_directories(source)
    remove_empty_directories(destination)


def copy_file(path: str, destination: str, names: list[str], deadline: float) -> int:
    """Copy a file to each of the relative ``names`` in ``destination``, and return its bytes. Raises OSError."""
    details, targets = os.lstat(path), [f"{destination}/{name}" for name in names]
    if not (stat.S_ISREG(details.st_mode) or stat.S_ISLNK(details.st_mode)):
        return 0
    os.makedirs(destination, stat.S_IRWXU, exist_ok=True)
    copy = "" if stat.S_ISLNK(details.st_mode) else _copy_content(path, details, destination, deadline)
    for target in targets:
        os.makedirs(os.path.dirname(target), exist_ok=True)
        with suppress(FileNotFoundError):
            os.unlink(target)
        if not copy:
            os.symlink(os.readlink(path), target)
        elif target == targets[0]:
            os.rename(copy, target)
        else:
            os.link(targets[0], target)
    return details.st_size


def remove_empty_directories(root: str) -> None:
    for directory, _, _ in os.walk(root, topdown=False):
        with suppress(OSError):
            os.rmdir(directory)


def sync_path(path: str) -> None:
    """Flush a file or a directory to the disk. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _group_by_inode(root: str) -> list[list[str]]:
    """Return the relative names of each file below ``root``. Read-only directories are opened for the move."""
    names_by_inode: dict[int, list[str]] = {}
    pending = [""]
    while pending:
        prefix = pending.pop()
        with suppress(OSError):
            os.chmod(f"{root}/{prefix}", os.stat(f"{root}/{prefix}").st_mode | stat.S_IRWXU)
        with suppress(OSError), os.scandir(f"{root}/{prefix}") as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    pending.append(f"{prefix}{entry.name}/")
                else:
                    names_by_inode.setdefault(entry.inode(), []).append(f"{prefix}{entry.name}")
    return list(names_by_inode.values())


def _copy_content(path: str, details: os.stat_result, destination: str, deadline: float) -> str:
    """Return the path of a whole copy. Raises OSError, or TimeoutError after ``deadline``."""
    directory, prefix = f"{destination}/{PARTIAL_DIR_NAME}", f"{details.st_ino}-{details.st_mtime_ns}-"
    os.makedirs(directory, exist_ok=True)
    copy = f"{directory}/{next((name for name in os.listdir(directory) if name.startswith(prefix)), f'{prefix}0')}"
    offset = synced = int(copy.rpartition("-")[2])
    if min(details.st_size, 512 * details.st_blocks) - offset + MIN_FREE_DISK_BYTES > get_disk_space(directory)[0]:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    with open(path, "rb") as file, open(os.open(copy, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as target:
        target.truncate(offset)
        while chunk := os.pread(file.fileno(), CHUNK_BYTES, offset):
            if chunk.count(0) < len(chunk):  # zeros become a hole
                target.seek(offset)
                target.write(chunk)
            offset += len(chunk)
            is_late = offset < details.st_size and time.monotonic() >= deadline
            if is_late or offset - synced >= BATCH_BYTES:
                target.flush()
                os.fsync(target.fileno())
                os.rename(copy, copy := f"{directory}/{prefix}{offset}")
                synced = offset
            if is_late:
                raise TimeoutError
        target.truncate(offset)
    shutil.copystat(path, copy)
    return copy


def _finish_batch(source: str, destination: str, names: list[str]) -> None:
    targets = [target for name in names if os.path.lexists(target := f"{destination}/{name}")]
    directories = {os.path.dirname(destination)}
    for target in targets:
        while (target := os.path.dirname(target)) not in directories:
            directories.add(target)
    try:
        for path in (*(target for target in targets if not os.path.islink(target)), *(directories if targets else ())):
            sync_path(path)
        obsolete = [f"{source}/{name}" for name in names]
    except OSError:
        obsolete = targets
    for path in obsolete:
        with suppress(OSError):
            os.unlink(path)
