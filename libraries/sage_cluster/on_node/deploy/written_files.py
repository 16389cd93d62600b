"""Saves the files that jobs wrote beside deployed code, before that code is deleted."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.signatures import StatSignatures, get_stat_signature
from sage_cluster.on_node.session.saved_job_files import JOB_FILES_PREFIX

if TYPE_CHECKING:
    from collections.abc import Callable

MAX_NAME_CHARACTERS = 60


def save_written_files(directory: Path, log_dir: str, is_deployed: Callable[[str], bool]) -> bool:
    """Move the new and changed files of a release, or of its dependencies, to ``log_dir``.

    ``is_deployed`` judges the relative paths whose saved signature does not vouch for them. Returns whether
    ``directory`` may be deleted; after an error, each file is still in at least one of the two places.
    """
    signatures, saved_dir = StatSignatures.read(directory).files, ""
    try:
        for name in list(_iter_files(str(directory))):
            if signatures.get(name) == get_stat_signature(f"{directory}/{name}") or is_deployed(name):
                continue
            if not saved_dir:
                os.makedirs(parent := os.path.expanduser(log_dir), exist_ok=True)
                prefix = f"{JOB_FILES_PREFIX}release_{directory.name[:MAX_NAME_CHARACTERS]}_"
                saved_dir = tempfile.mkdtemp(prefix=prefix, dir=parent)
            os.makedirs(os.path.dirname(f"{saved_dir}/{name}"), exist_ok=True)
            shutil.move(f"{directory}/{name}", f"{saved_dir}/{name}", copy_function=_copy_durably)
    except OSError:
        return False
    return True


def _iter_files(root: str, prefix: str = "") -> Iterator[str]:
    """Yield the relative paths of regular files, except bytecode. Raises OSError, also at a mount point."""
    with os.scandir(f"{root}/{prefix}") as entries:
        for entry in entries:
            if entry.is_file(follow_symlinks=False):
                yield prefix + entry.name
            elif entry.is_dir(follow_symlinks=False) and entry.name != "__pycache__":
                if os.path.ismount(entry.path):
                    raise IsADirectoryError(entry.path)
                yield from _iter_files(root, f"{prefix}{entry.name}/")


def _copy_durably(source: str, target: str) -> None:
    try:
        shutil.copy2(source, target)
        with open(target, "rb") as file:
            os.fsync(file.fileno())
    except OSError:
        Path(target).unlink(missing_ok=True)  # half a file would pass for the job's result
        raise
