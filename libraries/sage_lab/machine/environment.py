"""Find the host's Python directories, which are mounted read-only on the nodes."""

from __future__ import annotations

import stat
import sys
from pathlib import Path

from sage_lab.errors import LabError
from sage_lab.machine import other_ray

_MAX_SYMLINK_DEPTH = 40  # the kernel's own limit


def list_python_mount_directories() -> list[Path]:
    """Return the host directories that a node must mount in order to use the current Python environment.

    The list covers the virtual environment, its base Python installation and the cache of other Ray releases. If the
    interpreter is a chain of symlinks, every installation along the chain is included. /usr is omitted because nodes
    already have it.

    Each directory must be mounted at the same path as on the host. Raises LabError if the environment's path contains
    whitespace, or if other users cannot access the environment.
    """
    if any(character.isspace() for character in sys.prefix):
        raise LabError(
            "Ray does not start from a directory whose path has a space, and the nodes run it from this one",
            where=sys.prefix,
            fix="install the project to a path without spaces",
        )
    if not Path(sys.prefix, "bin").stat().st_mode & Path(sys.prefix).stat().st_mode & stat.S_IXOTH:
        raise LabError(
            "the nodes run Ray from this Python environment as another user, who may not read it",
            where=sys.prefix,
            fix=f"chmod -R o+rX {sys.prefix}",
        )
    candidate_directories = [Path(sys.prefix), other_ray.RAY_CACHE_DIRECTORY, Path(sys.base_prefix)]
    candidate_directories += [link.parent.parent for link in _list_symlink_chain(Path(sys.executable))]
    directories: list[Path] = []
    for directory in sorted(dict.fromkeys(candidate_directories), key=lambda path: len(path.parts)):
        is_already_included = any(directory.is_relative_to(parent) for parent in directories)
        if not is_already_included and directory != Path("/usr") and directory != Path("/"):
            directories.append(directory)
    return directories


def _list_symlink_chain(path: Path) -> list[Path]:
    """Return a list of ``path`` and every target in its chain of symlinks."""
    chain = [path]
    while path.is_symlink() and len(chain) < _MAX_SYMLINK_DEPTH:
        path = path.parent / path.readlink()
        chain.append(path)
    resolved_path = path.resolve()
    return chain if resolved_path == path else [*chain, resolved_path]
