"""Finds the files and directories that a keyword's arguments name."""

from __future__ import annotations

import difflib
from pathlib import Path

from sage_cli.data import find_project_root, get_bundled_path

APPLICATIONS_DIRECTORY = "resources/applications"


def locate_path(name: str, path_description: str, *preferred_dirs: Path) -> Path:
    """Find a file or directory by name, and return its absolute path.

    The search order is ``preferred_dirs``, the current directory, the project root, the project's
    ``resources/applications``, and the bundled ``resources/applications``. If nothing is found, ValueError is raised,
    and its message suggests a similar name.
    """
    search_dirs = [
        *preferred_dirs,
        Path.cwd(),
        find_project_root(),
        find_project_root() / APPLICATIONS_DIRECTORY,
        get_bundled_path(APPLICATIONS_DIRECTORY),
    ]
    candidate_paths = [directory / Path(name).expanduser() for directory in search_dirs]
    if existing_path := next((path for path in candidate_paths if path.exists()), None):
        return existing_path.resolve()
    hint = next(
        (
            f"; did you mean '{suggestion}'?"
            for directory in search_dirs
            if (suggestion := _find_similar_path(directory, Path(name)))
        ),
        "",
    )
    raise ValueError(f"the {path_description} '{name}' does not exist in {search_dirs[0]}{hint}")


def _find_similar_path(directory: Path, missing_path: Path) -> Path | None:
    """Return an existing path under ``directory`` that is spelled like ``missing_path``, or None if there is none."""
    similar_path = Path()
    for part in missing_path.parts:
        if not (directory / similar_path / part).exists():
            names = [entry.name for entry in (directory / similar_path).glob("*")]
            if not (matches := difflib.get_close_matches(part, names, n=1, cutoff=0.7)):
                return None
            similar_path /= matches[0]
        else:
            similar_path /= part
    return similar_path
