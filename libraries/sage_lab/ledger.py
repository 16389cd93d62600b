"""Record the resources that a lab creates, so that they can be removed even after a crash.

The record is called the ledger. It is a file of JSON lines of the form ``{"kind": ..., "target": ...}``. Each line is
synced to disk before its resource is created.

Cleanup removes the resources in reverse order and skips any that were never created. If a resource cannot be removed,
an error is raised and the ledger is kept. Each module registers an undo function for the kinds of resource that it
creates.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import json
import os
import stat
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from importlib import import_module
from pathlib import Path
from typing import NamedTuple, TypeVar

from sage_cli.formats import FORMAT_VERSION_ENTRY, UPGRADE_ADVICE, describe_unsupported_format
from sage_lab.errors import LabError, LedgerError, SweepError
from sage_lab.migration import migrate_ledger_entry


class NotCleanedUpMessage(str):
    """A message about a resource that could not be cleaned up because its machine is unreachable."""

    __slots__ = ()


UndoCallback = Callable[[str], bool | NotCleanedUpMessage]
"""A function that removes the named resource and returns whether it existed.

The function must be idempotent and must accept a resource that does not exist. It raises OSError or LabError on
failure.
"""
OwnershipCheck = Callable[[Path, str], bool]
"""A function that takes a lab's directory and a resource name, and returns whether the lab could own the resource."""
UndoFunction = TypeVar("UndoFunction", bound=UndoCallback)


class UndoHandler(NamedTuple):
    """The cleanup functions for one kind of resource.

    ``undo`` removes a resource. ``is_owned_by_lab`` is a safety check that runs first. It returns False if the
    resource's name or path shows that the lab did not create it, and the resource is then not removed.
    """

    undo: UndoCallback
    is_owned_by_lab: OwnershipCheck


UNDO_HANDLERS: dict[str, UndoHandler] = {}


def register_undo_handler(kind: str, is_owned_by_lab: OwnershipCheck) -> Callable[[UndoFunction], UndoFunction]:
    """Return a decorator that registers a function to remove resources of this ``kind`` during cleanup."""

    def register(undo: UndoFunction) -> UndoFunction:
        UNDO_HANDLERS[kind] = UndoHandler(undo, is_owned_by_lab)
        return undo

    return register


@dataclass(frozen=True)
class LedgerEntry:
    """A resource recorded in the ledger. ``target`` is the resource's path or name."""

    kind: str
    target: str

    def __str__(self) -> str:
        return f"{self.kind} {self.target}"


class Ledger:
    """A file that lists the resources a lab has created, so that they can be removed later."""

    FILE_NAME = "ledger.jsonl"

    def __init__(self, directory: Path) -> None:
        self.path = directory / self.FILE_NAME
        self._lock = threading.Lock()

    def record(self, kind: str, target: str | Path) -> None:
        """Record a resource on disk. Call this before creating the resource. Raises LedgerError or OSError."""
        line = json.dumps({"kind": kind, "target": str(target), **FORMAT_VERSION_ENTRY}) + "\n"
        with self._lock, self._open(os.O_RDWR | os.O_CREAT) as descriptor:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            # A killed writer or a full disk may have left a partial line, which would corrupt the next entry.
            end_of_last_full_line = os.pread(descriptor, os.fstat(descriptor).st_size, 0).rfind(b"\n") + 1
            os.ftruncate(descriptor, end_of_last_full_line)
            bytes_written = 0
            try:
                bytes_written = os.pwrite(descriptor, line.encode(), end_of_last_full_line)
                os.fsync(descriptor)
            finally:
                if bytes_written < len(line):
                    os.ftruncate(descriptor, end_of_last_full_line)
            if bytes_written < len(line):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def read_entries(self) -> list[LedgerEntry]:
        """Return all entries in the order they were written, or an empty list if the ledger does not exist.

        A crash can leave the last line incomplete. That line is safe to skip, because a resource is created only after
        its entry has been written. Raises LedgerError if any other line is invalid or if the ledger belongs to another
        user.
        """
        try:
            with self._open(os.O_RDONLY) as descriptor:
                content = os.pread(descriptor, os.fstat(descriptor).st_size, 0)
        except FileNotFoundError:
            return []
        lines = content.split(b"\n")[:-1]
        return [entry for number, line in enumerate(lines, start=1) for entry in self._parse_line(number, line)]

    def undo(self, handlers_by_kind: Mapping[str, UndoHandler] | None = None) -> list[str]:
        """Remove all recorded resources, newest first, and return a description of each.

        If a resource is left behind because its machine is unreachable, its description is a ``NotCleanedUpMessage``.

        If a removal fails, the others are still attempted. One SweepError then lists all failures, and the ledger's
        directory is kept so that the cleanup can be retried.
        """
        if handlers_by_kind is None:
            import_module("sage_lab.undoers")  # imported late: only a sweep needs these modules
            handlers_by_kind = UNDO_HANDLERS
        removed_resources: list[str] = []
        failures: list[str] = []
        visited_entries: set[LedgerEntry] = set()
        for entry in reversed(self.read_entries()):
            if entry in visited_entries:
                continue
            visited_entries.add(entry)
            if entry.kind not in handlers_by_kind:
                failures.append(f"{entry}: this kind is unknown")
                continue
            handler = handlers_by_kind[entry.kind]
            if not handler.is_owned_by_lab(self.path.parent, entry.target):
                failures.append(f"{entry}: it cannot belong to this lab, so it was left alone")
                continue
            if failures and entry.target == str(self.path.parent):
                continue
            try:
                if undo_result := handler.undo(entry.target):
                    removed_resources.append(
                        undo_result if isinstance(undo_result, NotCleanedUpMessage) else str(entry)
                    )
            except (OSError, LabError) as error:
                failures.append(f"{entry}: {error}")
        if failures:
            raise SweepError(
                "could not be removed:\n  " + "\n  ".join(failures),
                where=str(self.path),
                fix="stop the processes that use them, then run 'sage-lab sweep' again",
            )
        return removed_resources

    @contextlib.contextmanager
    def _open(self, flags: int) -> Iterator[int]:
        """Open the ledger and yield its file descriptor.

        Raises FileNotFoundError if the ledger does not exist. Raises LedgerError unless it is a regular file that only
        the current user can write.
        """
        try:
            descriptor = os.open(self.path, flags | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC, 0o600)
            try:
                self._check_permissions(os.fstat(descriptor))
                yield descriptor
            finally:
                os.close(descriptor)
        except FileNotFoundError:
            raise
        except OSError as error:
            raise LedgerError(
                f"the ledger cannot be read or written: {error.strerror}",
                where=str(self.path),
                fix="free some space on that disk, or check that path; then try again",
            ) from error

    def _check_permissions(self, file_stat: os.stat_result) -> None:
        if not stat.S_ISREG(file_stat.st_mode) or file_stat.st_uid != os.geteuid() or file_stat.st_mode & 0o022:
            raise LedgerError(
                f"the ledger is not trusted: it belongs to user {file_stat.st_uid} and has mode {file_stat.st_mode:o}",
                where=str(self.path),
                fix=f"run the command as the lab's owner, who alone may write the ledger; this is user {os.geteuid()}",
            )

    def _parse_line(self, line_number: int, line: bytes) -> list[LedgerEntry]:
        try:
            content = json.loads(line)
            if problem := describe_unsupported_format(content):
                raise LedgerError(problem, where=str(self.path), fix=UPGRADE_ADVICE)
            kind, target = content["kind"], content["target"]
            is_valid = isinstance(kind, str) and b"\0" not in os.fsencode(target)
        except (ValueError, KeyError, TypeError, RecursionError):
            is_valid = False
        if not is_valid:
            raise LedgerError(
                f"line {line_number} is not a ledger entry: {line[:200]!r}",
                where=str(self.path),
                fix="remove that line by hand, then run 'sage-lab sweep' again",
            )
        return [LedgerEntry(*entry) for entry in migrate_ledger_entry(self.path.parent, kind, target)]
