"""Locked, atomic writes of configuration and state files."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from sage_cli.atomic_file import replace_file, sync_directory
from sage_cluster.errors import ConfigBusyError, ConfigError
from sage_cluster.state.lock import LOCK_ADVICE_BY_ERRNO, PRIVATE_FILE_MODE, Lock, LockTimeoutError


class ConcurrentWriteError(Exception):
    """The write was cancelled because another program, such as an editor, changed the file without taking the lock."""


def get_file_version(path: Path) -> tuple[int, ...]:
    """Return a fingerprint that changes whenever the file changes.

    The fingerprint is empty if the file is missing or inaccessible.
    """
    try:
        file_stat = path.stat()
    except OSError:
        # Reading the file reports the problem.
        return ()
    return (file_stat.st_dev, file_stat.st_ino, file_stat.st_size, file_stat.st_mtime_ns, file_stat.st_ctime_ns)


def is_file_missing(path: Path) -> bool:
    """Return whether the file definitely does not exist.

    Returns False if the file cannot be checked, for example during a network disk outage.
    """
    try:
        path.stat()
    except OSError as error:
        return error.errno in (errno.ENOENT, errno.ENOTDIR)
    return False


def get_lock_path(path: Path) -> Path:
    """Return the path of the lock file that serialises writes to ``path``."""
    return path.with_name(f".{path.name}.lock")


@contextmanager
def lock_for_writing(path: Path, timeout: float, *, create_directory: bool = True) -> Iterator[Path]:
    """Lock a file against other writers, and yield its path with symbolic links resolved.

    Raises ConfigBusyError if the lock is not free within ``timeout`` seconds. Raises ConfigError if the lock
    cannot be created. A missing parent directory is created only if ``create_directory`` is true.
    """
    with ExitStack() as stack:
        try:
            resolved_path = path.resolve()
            if create_directory:
                resolved_path.parent.mkdir(parents=True, exist_ok=True)
            lock = Lock(get_lock_path(resolved_path))
            stack.enter_context(lock.hold_exclusively(f"write {resolved_path.name}", timeout))
        except LockTimeoutError as error:
            holder_description = f"process {error.holder['pid']}" if error.holder else "process unknown"
            raise ConfigBusyError(
                f"{holder_description} has been writing it for more than {timeout:g} s (lock {lock.path})",
                where=str(path),
                fix="try again; if that does not help, check what that process is doing",
            ) from error
        except (OSError, RuntimeError) as error:
            raise make_file_error("be locked for writing", path, error) from error
        yield resolved_path


def write_text_atomically(
    target: Path,
    text: str,
    *,
    private: bool = False,
    durable: bool = True,
    expected_file_version: tuple[int, ...] | None = None,
) -> None:
    """Replace a file's content atomically. The caller must hold the file's write lock.

    After any failure, the file has either the old or the new content. If ``durable`` is true, the write is synced to
    disk, so that it also survives a power cut. If ``private`` is true, only the current user can access the file.
    Otherwise the file keeps its mode and owner.

    To detect edits by other programs, pass an earlier result of `get_file_version` as ``expected_file_version``. Raises
    ConcurrentWriteError if the file has changed since then, and ConfigError if the write fails.
    """

    def check_unchanged() -> None:
        if expected_file_version is not None and get_file_version(target) != expected_file_version:
            raise ConcurrentWriteError

    # A fixed name is safe under the lock, and lets the next writer replace a killed writer's leftover.
    temp_path = target.with_name(f".{target.name}.new")
    try:
        temp_path.unlink(missing_ok=True)
        replace_file(
            target,
            text.encode("utf-8"),
            mode=PRIVATE_FILE_MODE,
            keep_owner_and_mode=not private,
            durable=durable,
            temp_path=temp_path,
            before_rename=check_unchanged,
        )
    except OSError as error:
        raise make_file_error("be written", target, error) from error


def overwrite_in_place(target: Path, text: str) -> bool:
    """Replace a file's content by a text that is no longer, padded with spaces, and return whether that worked.

    This needs no free space, but is not atomic. The caller must hold the file's write lock.
    """
    with suppress(OSError), target.open("r+b", buffering=0) as file:
        content, size = text.encode("utf-8"), os.fstat(file.fileno()).st_size
        if len(content) <= size and file.write(content.ljust(size)) == size:
            os.fsync(file.fileno())
            return True
    return False


def remove_file_durably(target: Path) -> None:
    """Remove the file if it exists, and sync the removal to disk.

    The caller must hold the file's write lock. Raises ConfigError.
    """
    try:
        target.unlink(missing_ok=True)
        sync_directory(target.parent)
    except OSError as error:
        raise make_file_error("be removed", target, error) from error


def make_file_error(action: str, path: Path, error: OSError | RuntimeError) -> ConfigError:
    """Build the error for a failed file operation, with a suggested fix."""
    reason = error.strerror if isinstance(error, OSError) else str(error)
    fix_by_errno = {
        errno.EACCES: "give this user write access to the file and its directory",
        errno.EPERM: "make this user the owner of the file and its directory",
        errno.ENOSPC: "free space on that disk",
        **LOCK_ADVICE_BY_ERRNO,
    }
    fix = fix_by_errno.get(error.errno or 0, "") if isinstance(error, OSError) else ""
    return ConfigError(f"cannot {action}: {reason}", where=str(path), fix=fix or "check the path, then try again")
