"""A JSON state file. An unreadable file is moved aside so that commands keep working, and a warning is logged."""

from __future__ import annotations

import errno
import json
import logging
import os
import stat
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Generic, TypeVar

from sage_cli.formats import FORMAT_VERSION, FORMAT_VERSION_KEY, UPGRADE_ADVICE, describe_unsupported_format
from sage_cluster.errors import ConfigError, NewerFormatError
from sage_cluster.state.writing import lock_for_writing, overwrite_in_place, remove_file_durably, write_text_atomically

LOCK_TIMEOUT_SECONDS = 10.0
MAX_FILE_BYTES = 1 << 24
FORMAT_VERSION_ENTRY_KEY = "format version"
"""The key under which the format version is stored, as the first item of a list. It cannot collide with a node name."""
Value = TypeVar("Value", bound=Mapping[str, object])
log = logging.getLogger(__name__)


class JsonFile(Generic[Value]):
    """A JSON file that stores a mapping keyed by node name. Threads and processes may use it concurrently.

    If a newer release wrote the file, reading it raises NewerFormatError and leaves it unchanged. Writing never
    creates the file's directory, so that a supervisor cannot bring back a directory that was removed.

    ``parse`` converts the decoded JSON, and raises ValueError if it is invalid. ``empty_value`` is the value to use if
    the file is missing or unreadable. ``data_loss_warning`` tells the user what is lost if the file is unreadable.
    """

    def __init__(self, path: Path, parse: Callable[[Any], Value], empty_value: Value, data_loss_warning: str) -> None:
        self.path = path
        self._parse = parse
        self._empty_value = empty_value
        self._data_loss_warning = data_loss_warning

    def read(self) -> Value:
        """Return the file's parsed content. An unreadable file is moved aside and treated as empty.

        Raises NewerFormatError if a newer release wrote the file.
        """
        try:
            return self._load_value()
        except NewerFormatError:
            raise
        except (OSError, ValueError, RecursionError):
            pass
        try:
            with lock_for_writing(self.path, LOCK_TIMEOUT_SECONDS, create_directory=False):
                return self._read_or_move_aside()  # read again: a writer may have replaced the file by now
        except ConfigError as error:
            log.warning("%s: it cannot be read, %s; and %s", self.path, self._data_loss_warning, error)
            return self._empty_value

    def update(self, transform: Callable[[Value], Value]) -> Value:
        """Apply ``transform`` to the file's content, then store and return the result. Raises ConfigError.

        If the result is empty, the file is removed instead of written. That works even on a full disk, and so does
        the removal of entries.
        """
        with lock_for_writing(self.path, LOCK_TIMEOUT_SECONDS, create_directory=False) as resolved_path:
            old_value = self._read_or_move_aside()
            new_value = transform(old_value)
            if new_value == self._empty_value:
                remove_file_durably(resolved_path)
            elif new_value != old_value:
                text = json.dumps(_with_format_version(new_value), sort_keys=True)
                try:
                    write_text_atomically(resolved_path, text, private=True)
                except ConfigError as error:
                    is_disk_full = getattr(error.__cause__, "errno", 0) in (errno.ENOSPC, errno.EDQUOT)
                    has_fewer_keys = new_value.keys() < old_value.keys()
                    if not (is_disk_full and has_fewer_keys and overwrite_in_place(resolved_path, text)):
                        raise
        return new_value

    def write_without_lock(self, value: Value) -> None:
        """Overwrite the file without locking it or syncing it to disk.

        Use this only for transient state that has a single writer. Raises ConfigError.
        """
        write_text_atomically(self.path, json.dumps(_with_format_version(value)), private=True, durable=False)

    def _read_or_move_aside(self) -> Value:
        try:
            return self._load_value()
        except NewerFormatError:
            raise
        except (OSError, ValueError, RecursionError) as error:
            backup_path = self.path.with_name(f"{self.path.name}.unreadable")
            with suppress(OSError):  # if the move fails, the next read reports the file again
                self.path.replace(backup_path)
            log.warning("%s: %s; it was moved to %s, and %s", self.path, error, backup_path, self._data_loss_warning)
            return self._empty_value

    def _load_value(self) -> Value:
        try:
            # Without O_NONBLOCK, opening a named pipe would wait for a writer.
            descriptor = os.open(self.path, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except FileNotFoundError:
            return self._empty_value
        with os.fdopen(descriptor, "rb") as file:
            if not stat.S_ISREG(os.fstat(descriptor).st_mode):
                raise ValueError("it is not a regular file")
            content = json.loads(file.read(MAX_FILE_BYTES))
        version_entry = content.pop(FORMAT_VERSION_ENTRY_KEY, None) if isinstance(content, dict) else None
        if (
            isinstance(version_entry, list)
            and version_entry
            and (problem := describe_unsupported_format({FORMAT_VERSION_KEY: version_entry[0]}))
        ):
            raise NewerFormatError(problem, where=str(self.path), fix=UPGRADE_ADVICE)
        return self._parse(content)


def _with_format_version(value: Mapping[str, object]) -> dict[str, object]:
    return {**value, FORMAT_VERSION_ENTRY_KEY: [FORMAT_VERSION, 0]}
