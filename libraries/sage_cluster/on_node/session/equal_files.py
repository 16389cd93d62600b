"""Keeps equal bytes once among the saved files of jobs. The newest directory stays whole, and shares no inode."""

from __future__ import annotations

import os
import shutil
import stat
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress

MIN_SINGLE_FILE_BYTES = CHUNK_BYTES = 2**20
NOTE_SUFFIX = ".equal-to.txt"


def remove_older_copies(directories: Sequence[str], deadline: float) -> None:
    """Delete the files of which the last of ``directories`` has an equal one with the same name.

    A directory that has nothing else goes as a whole. In the others, a note replaces each large file.
    """
    newest_by_name: dict[tuple[str, int], list[str]] = {}
    with suppress(OSError):
        for path, details in _iter_files(directories[-1], deadline) if directories[1:] else ():
            newest_by_name.setdefault((os.path.basename(path), details.st_size), []).append(path)
    for directory in reversed(directories[:-1]):
        with suppress(OSError):
            is_redundant = True
            equal_by_path = {}
            for path, details in _iter_files(directory, deadline):
                candidates = newest_by_name.get((os.path.basename(path), details.st_size), ())
                is_large = stat.S_ISREG(details.st_mode) and details.st_size >= MIN_SINGLE_FILE_BYTES
                same_place = directories[-1] + path.removeprefix(directory)
                is_redundant = is_redundant and same_place in candidates and _is_equal(path, same_place, deadline)
                is_early_copy = same_place in candidates and os.path.samestat(details, os.lstat(same_place))
                if is_early_copy or (is_large and is_redundant):  # an edit of a hard link would change both
                    equal_by_path[path] = same_place
                elif is_large and (equal := next((one for one in candidates if _is_equal(path, one, deadline)), "")):
                    equal_by_path[path] = equal
            if is_redundant:
                shutil.rmtree(directory)
            else:
                for path, equal in equal_by_path.items():
                    _replace_by_note(path, equal)


def _replace_by_note(path: str, equal_path: str) -> None:
    os.unlink(path)  # first, because the disk may be full
    with open(f"{path}{NOTE_SUFFIX}", "x", errors="surrogateescape") as note:
        note.write(f"{equal_path}\n")


def _iter_files(root: str, deadline: float) -> Iterator[tuple[str, os.stat_result]]:
    """Yield all but directories. Raises OSError for a part that cannot be read, and TimeoutError."""
    with os.scandir(root) as entries:
        for entry in entries:
            if time.monotonic() >= deadline:
                raise TimeoutError
            if entry.is_dir(follow_symlinks=False):
                yield from _iter_files(entry.path, deadline)
            else:
                yield entry.path, entry.stat(follow_symlinks=False)


def _is_equal(path: str, other_path: str, deadline: float) -> bool:
    if os.path.islink(path) or os.path.islink(other_path):
        return os.path.islink(path) and os.path.islink(other_path) and os.readlink(path) == os.readlink(other_path)
    if not (os.path.isfile(path) and os.path.isfile(other_path)):
        return False
    if os.path.samefile(path, other_path):
        return True
    with open(path, "rb") as file, open(other_path, "rb") as other:
        while (chunk := file.read(CHUNK_BYTES)) == other.read(CHUNK_BYTES):
            if time.monotonic() >= deadline:
                raise TimeoutError
            if not chunk:
                return True
    return False
