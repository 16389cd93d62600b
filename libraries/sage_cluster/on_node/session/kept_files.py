"""Moves the files that jobs of ended sessions wrote to ``log_dir``. Nothing here deletes the only copy of a file."""

from __future__ import annotations

import fcntl
import glob
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from sage_cluster.on_node.session.equal_files import remove_older_copies
from sage_cluster.on_node.session.file_move import move_files
from sage_cluster.on_node.session.saved_job_files import list_job_file_dirs

DESTINATION_LINK_PREFIX = ".moving-"
"""The prefix of a link beside a directory. It names where an unfinished move has put the directory's other files."""
COPIES_LINK_NAME = "sage_cluster_copies"
"""The link in a running session to its `early_copies`. A session of the same name after a boot gets other copies."""


def save_job_files(temp_dir: str, log_dir: str, timeout: float) -> None:
    """Move the files that jobs of finished sessions wrote from ``temp_dir`` to ``log_dir``, and keep equal bytes once.

    A file stays where it is if its copy fails, would fill the disk, or is not made within ``timeout`` seconds.
    """
    deadline, target_dir = time.monotonic() + timeout, Path(log_dir or temp_dir).expanduser()
    is_same_directory = os.path.realpath(target_dir) == os.path.realpath(temp_dir)
    with try_lock_directory(temp_dir) as is_free:
        if not is_free:
            return
        for source in map(Path, () if is_same_directory else reversed(list_job_file_dirs(temp_dir))):
            with suppress(OSError):
                target_dir.mkdir(parents=True, exist_ok=True)
                move_job_files(source, target_dir / source.name, deadline)
                if not source.exists():
                    _take_over_name(target_dir / source.name, deadline)
        live_copies = {
            os.path.realpath(link) for link in glob.glob(f"{glob.escape(temp_dir)}/session_*/{COPIES_LINK_NAME}")
        }
        for parent in dict.fromkeys((temp_dir, str(target_dir))):
            ended = [path for path in list_job_file_dirs(parent) if os.path.realpath(path) not in live_copies]
            remove_older_copies(ended, deadline)


def _take_over_name(copies: Path, deadline: float) -> None:
    """Put a session's files in the place of its early copies, whose path the user has been told. Raises OSError."""
    if (moved := copies.with_name(f"{copies.name}_001")).is_dir() and copies.is_dir():
        remove_older_copies([str(copies), str(moved)], deadline)
        if not copies.exists():
            moved.rename(copies)


def move_job_files(source: Path, destination: Path, deadline: float) -> None:
    """Move a directory to ``destination`` or a free name like it, or go on with an earlier move. Raises OSError."""
    link = source.with_name(f"{DESTINATION_LINK_PREFIX}{source.name}")
    if not (link.is_symlink() and link.is_dir()):
        link.unlink(missing_ok=True)
        destination = make_unique_path(destination)
        with suppress(OSError):
            source.rename(destination)
            return
        link.symlink_to(destination.absolute())
    move_files(str(source), os.readlink(link), deadline)
    if not source.exists() or not link.exists():
        link.unlink()


@contextmanager
def try_lock_directory(directory: str) -> Iterator[bool]:
    """Lock a directory, and yield False if another process has locked it. One that cannot be locked counts as free."""
    descriptor, is_free = None, True
    try:
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        is_free = not isinstance(error, BlockingIOError)
    try:
        yield is_free
    finally:
        if descriptor is not None:
            os.close(descriptor)


def make_unique_path(path: Path) -> Path:
    """Return ``path``, with a numeric suffix added if the name is already taken.

    Names can collide because a recovered head reuses the name of a session whose logs were already saved.
    """
    suffixes = (sibling.name.removeprefix(path.name).lstrip("_") for sibling in path.parent.glob(f"{path.name}*"))
    numbers = [int(suffix or 0) for suffix in suffixes if not suffix or suffix.isdecimal()]  # not a user's ".tar"
    return path.with_name(f"{path.name}_{max(numbers) + 1:03}") if numbers else path
