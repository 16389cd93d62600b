"""Finds an application's files on this machine, and packs its working directory."""

from __future__ import annotations

import difflib
from pathlib import Path

from robot.api import logger

from sage_cli.data import find_project_root, get_bundled_path
from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment import archive
from sage_cluster.errors import DeploymentError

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


def create_archive(source: Path, config: ConfigManager | None = None) -> archive.Archive:
    """Archive a file or directory in the same way as `sage-cluster submit`.

    Raises ValueError if the content is too large.
    """
    try:
        return archive.pack_archive(source, config)
    except DeploymentError as error:
        raise ValueError(str(error)) from error


def log_omitted_files(source_archive: archive.Archive) -> None:
    """Log the application files that were left out of the archive, and so will not reach the nodes.

    An omitted ``.env`` file is logged as a warning, because many applications need its variables.
    """
    for line in source_archive.omission_summary:
        if ".env" in line:
            logger.warn(f"not sent to the nodes: {line}; pass the variables that the application needs in environment=")
        else:
            logger.info(f"not sent to the nodes: {line}")
