"""Replaces a file so that a kill, a full disk or a power cut leaves either its old or its new content."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path


def replace_file(
    path: Path,
    content: bytes,
    *,
    mode: int = 0o666,
    keep_owner_and_mode: bool = False,
    durable: bool = True,
    temp_path: Path | None = None,
    before_rename: Callable[[], None] = lambda: None,
) -> None:
    """Write a temporary file, and rename it to ``path``. A symbolic link there is replaced. Raises OSError.

    The file gets ``mode`` less the umask, unless it exists and ``keep_owner_and_mode`` is true. If ``durable`` is
    false, nothing is synced to disk, so a power cut may damage the file.

    ``temp_path`` must not exist. By default it is a unique name, so that writers need no lock. ``before_rename`` can
    cancel the write by raising an exception.
    """
    temp_path = temp_path or path.with_name(f".{path.name}.{os.urandom(6).hex()}")
    try:
        with os.fdopen(os.open(temp_path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as file:
            if keep_owner_and_mode:
                _copy_owner_and_mode(path, file.fileno())
            file.write(content)
            file.flush()
            if durable:
                os.fsync(file.fileno())
        before_rename()
        temp_path.replace(path)
    except BaseException:
        with suppress(OSError):  # the original error says more
            temp_path.unlink()
        raise
    if durable:
        sync_directory(path.parent)


def sync_directory(path: Path) -> None:
    """Flush a directory's entries to disk, if its file system can do that. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EINVAL:  # some shared folders and network file systems sync only files
            raise
    finally:
        os.close(descriptor)


def _copy_owner_and_mode(source: Path, descriptor: int) -> None:
    try:
        source_stat = source.stat()
    except FileNotFoundError:
        return
    temp_file_stat = os.fstat(descriptor)
    if (source_stat.st_uid, source_stat.st_gid) != (temp_file_stat.st_uid, temp_file_stat.st_gid):
        os.fchown(descriptor, source_stat.st_uid, source_stat.st_gid)
    os.fchmod(descriptor, stat.S_IMODE(source_stat.st_mode))
