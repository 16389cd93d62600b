"""Parse ``mount=``, which brings large files to the nodes without Ray's upload."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from sage_harness.vocabulary.paths import locate_path


@dataclass(frozen=True)
class Mount:
    """A local file or directory that the nodes see read-only at ``target``.

    A relative ``target`` is in the application's working directory.
    """

    source: Path
    target: PurePosixPath
    is_head_only: bool = False


def parse_mounts(entries: Iterable[str], application_path: Path) -> tuple[Mount, ...]:
    """Parse entries of the form ``SOURCE`` or ``SOURCE:TARGET``. Raises ValueError.

    Without a target, a source keeps its place in the working directory, or else its absolute path.
    """
    directory = application_path if application_path.is_dir() else application_path.parent
    mounts: list[Mount] = []
    for entry in entries:
        name, _, target_text = entry.partition(":")
        source = locate_path(name, "mount", directory)
        # The application knows a symbolic link by its own name.
        places = (Path(os.path.normpath(base / Path(name).expanduser())) for base in (directory, Path.cwd()))
        place = next((place for place in places if place.resolve() == source), source)
        target = PurePosixPath(
            os.path.normpath(
                target_text or (place.relative_to(directory) if place.is_relative_to(directory) else place)
            )
        )
        if not target.name or ".." in target.parts:
            raise ValueError(
                f"'{entry}' cannot be mounted there; name a place inside of the working directory, or SOURCE:/PATH"
            )
        if other := next((one for one in mounts if _do_overlap(one.target, target)), None):
            raise ValueError(f"the mounts '{other.target}' and '{target}' overlap; keep the outer one")
        mounts.append(Mount(source, target))
    return tuple(mounts)


def list_exclude_patterns(mounts: Iterable[Mount]) -> list[str]:
    """Return patterns, as in .gitignore, that keep the mounts out of an upload of the working directory."""
    return [
        "/" + re.sub(r"([][*?\\ ])", r"\\\1", str(mount.target)) for mount in mounts if not mount.target.is_absolute()
    ]


def resolve_node_path(path: str, mounts: Iterable[Mount]) -> Path | None:
    """Return the local file that a mount shows at this path on the nodes, or None if no mount covers the path."""
    node_path = PurePosixPath(path)
    return next(
        (one.source / node_path.relative_to(one.target) for one in mounts if node_path.is_relative_to(one.target)), None
    )


def _do_overlap(first: PurePosixPath, second: PurePosixPath) -> bool:
    return first.is_relative_to(second) or second.is_relative_to(first)
