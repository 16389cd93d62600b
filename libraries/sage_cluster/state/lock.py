"""A file lock that records its holder. It uses flock, so the kernel releases it when the process ends."""

from __future__ import annotations

import errno
import fcntl
import json
import logging
import os
import socket
import stat
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from sage_cli.waiting import Deadline
from sage_cluster.errors import SageError
from sage_cluster.on_node.protocol import LockHolder
from sage_cluster.operation import Operation
from sage_cluster.state.holder import is_alive, is_local_holder, make_holder_for_this_process, parse_holder
from sage_cluster.state.migration import migrate_holder, parse_pid_only_lock
from sage_cluster.waiting import POLL_SECONDS

PRIVATE_FILE_MODE = 0o600
MAX_LOCK_FILE_BYTES = 1 << 16
HOLDER_LOOKUP_GRACE_SECONDS = 1.0
"""Extra time to wait for a new holder to identify itself in the lock file, so that a timeout error can name it."""
LOCK_ADVICE_BY_ERRNO = dict.fromkeys(
    (errno.ENOLCK, errno.ENOSYS),
    "keep the configuration on a file system with locks, such as a local disk, or mount this one with locking",
)
"""Advice by errno for a file system without locks, such as Lustre mounted without `flock`."""
log = logging.getLogger(__name__)


class LockTimeoutError(Exception):
    """Another process held the lock until the deadline. ``holder`` is None if that process is unknown."""

    def __init__(self, holder: LockHolder | None) -> None:
        super().__init__(holder)
        self.holder = holder


class Lock:
    """A file lock for threads and processes. The lock file is never removed.

    File locks may not work across machines that share a home directory. If ``respect_remote_holders`` is true, the lock
    also counts as held whenever the file names a process on another machine.
    """

    def __init__(self, path: Path, *, respect_remote_holders: bool = False) -> None:
        self.path = path
        self._respect_remote_holders = respect_remote_holders
        self._has_logged_read_error = False
        self._descriptor_and_holder: tuple[int, LockHolder] | None = None
        """The file descriptor and the holder, while this object holds the lock."""

    @contextmanager
    def hold_exclusively(self, operation: Operation | str, wait: float = 0.0) -> Iterator[LockHolder | None]:
        """Hold the lock during the block, waiting up to ``wait`` seconds to acquire it.

        Yields the previous holder if that process died without releasing the lock, and None otherwise. Raises
        LockTimeoutError or OSError.
        """
        descriptor = self._acquire(wait)
        try:
            dead_holder = _read_holder(descriptor)
            holder = make_holder_for_this_process(Operation.coerce(operation))
            self._overwrite_content(descriptor, json.dumps(holder).encode())
            self._descriptor_and_holder = descriptor, holder
            try:
                yield dead_holder
            finally:
                self._descriptor_and_holder = None
                self._overwrite_content(descriptor, b"")
        finally:
            os.close(descriptor)

    def refresh_recorded_holder(self) -> bool:
        """Write this process's pid and host to the lock file again if they are missing or outdated.

        Other processes read the file to find and stop this process. Returns whether this process still holds the lock.
        The lock is lost if the file was replaced or removed.
        """
        if self._descriptor_and_holder is None:
            return False
        descriptor, holder = self._descriptor_and_holder
        # A laptop's host name may change with the network. With the old name, this process would appear to be remote.
        holder_json = json.dumps({**holder, "host": socket.gethostname()}).encode()
        try:
            if os.pread(descriptor, len(holder_json), 0) != holder_json:
                self._overwrite_content(descriptor, holder_json)
            return _is_same_file(descriptor, self.path)
        except OSError:
            return True  # if the disk is failing, no other process can take the lock either

    def is_held(self) -> bool:
        """Return whether any process holds the lock. If the file is unreadable, log a warning and return False."""
        descriptor = self._open_read_only()
        if descriptor is None:
            return False
        try:
            fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        finally:
            os.close(descriptor)
        return False

    def read_recorded_holder(self) -> LockHolder | None:
        """Return the holder recorded in the lock file, even if that process has exited. The lock is not acquired."""
        descriptor = self._open_read_only()
        if descriptor is None:
            return None
        try:
            return _read_holder(descriptor)
        finally:
            os.close(descriptor)

    def get_current_holder(self) -> LockHolder | None:
        """Return the current lock holder, or None if no running process is recorded. The lock is not acquired."""
        holder = self.read_recorded_holder()
        return holder if holder and self._is_holder_presumed_alive(holder) else None

    def get_dead_holder(self) -> LockHolder | None:
        """Return the most recent holder if it exited without releasing the lock, and None otherwise."""
        holder = self.read_recorded_holder()
        return holder if holder and not self._is_holder_presumed_alive(holder) else None

    def get_owner_uid(self) -> int:
        """Return the uid of the lock file's owner. Raises OSError."""
        return self.path.lstat().st_uid

    def _is_holder_presumed_alive(self, holder: LockHolder) -> bool:
        return is_alive(holder) or (self._respect_remote_holders and not is_local_holder(holder))

    def _acquire(self, wait_seconds: float) -> int:
        deadline, holder_lookup_deadline = Deadline(wait_seconds), Deadline(wait_seconds + HOLDER_LOOKUP_GRACE_SECONDS)
        while (descriptor := self._try_acquire()) is None:
            holder = self.get_current_holder()
            # The holder's entry is briefly missing just after the lock is acquired and just before it is released.
            if deadline.has_expired() and (holder or holder_lookup_deadline.has_expired()):
                raise LockTimeoutError(holder)
            time.sleep(POLL_SECONDS)
        return descriptor

    def _try_acquire(self) -> int | None:
        descriptor = open_private_file(self.path, os.O_RDWR | os.O_NOFOLLOW)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            holder = _read_holder(descriptor)
            is_held_remotely = holder and self._respect_remote_holders and not is_local_holder(holder)
            if is_held_remotely or not _is_same_file(descriptor, self.path):
                os.close(descriptor)
                return None
        except BlockingIOError:
            os.close(descriptor)
            return None
        except BaseException:
            os.close(descriptor)
            raise
        return descriptor

    def _overwrite_content(self, descriptor: int, text: bytes) -> None:
        """Overwrite the lock file's content.

        The file is padded with spaces instead of truncated. Its disk blocks thus stay allocated, so it can be written
        again even on a full disk.
        """
        try:
            os.pwrite(descriptor, text.ljust(os.fstat(descriptor).st_size), 0)
        except OSError as error:
            log.warning("%s: the lock holder cannot be recorded there: %s", self.path, error.strerror)

    def _open_read_only(self) -> int | None:
        try:
            return os.open(self.path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW | os.O_NONBLOCK)
        except (FileNotFoundError, NotADirectoryError):
            return None
        except OSError as error:
            if not self._has_logged_read_error:
                self._has_logged_read_error = True
                log.warning("%s: it cannot be read: %s", self.path, error.strerror)
            return None


def open_private_file(path: Path, flags: int) -> int:
    """Open or create a file, and return its descriptor. Raises OSError.

    If the current user owns the file, its mode is set to 0600.
    """
    descriptor = os.open(path, flags | os.O_CREAT | os.O_CLOEXEC | os.O_NONBLOCK, PRIVATE_FILE_MODE)
    try:
        file_stat = os.fstat(descriptor)
        if file_stat.st_uid == os.geteuid() and stat.S_IMODE(file_stat.st_mode) != PRIVATE_FILE_MODE:
            os.fchmod(descriptor, PRIVATE_FILE_MODE)
    except BaseException:
        os.close(descriptor)
        raise
    return descriptor


def make_lock_open_error(resource_name: str, path: Path, error: OSError) -> SageError:
    """Build the error for a lock file that cannot be opened.

    ``resource_name`` names the resource that the lock protects.
    """
    return SageError(
        f"the {resource_name}'s lock cannot be opened: {error.strerror}",
        where=str(path),
        fix=LOCK_ADVICE_BY_ERRNO.get(
            error.errno or 0, "give this user write access to the configuration file's directory"
        ),
    )


def _read_holder(descriptor: int) -> LockHolder | None:
    try:
        text = os.pread(descriptor, MAX_LOCK_FILE_BYTES, 0).decode("utf-8", "replace")
        holder = parse_holder(text) or parse_pid_only_lock(text, os.fstat(descriptor))
    except OSError:  # a directory or a pipe
        return None
    return migrate_holder(holder) if holder else None


def _is_same_file(descriptor: int, path: Path) -> bool:
    """Return whether ``descriptor`` and ``path`` refer to the same file.

    The result is False if the file was removed or replaced after it was opened.
    """
    try:
        return os.path.samestat(os.fstat(descriptor), path.lstat())
    except FileNotFoundError:
        return False
