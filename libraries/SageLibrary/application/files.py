"""Finds an application's files on this machine, and packs its working directory."""

from __future__ import annotations

import difflib
from pathlib import Path

from sage_cli.data import project_root, shipped
from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment import archive
from sage_cluster.errors import DeploymentError

DIRECTORY = "resources/applications"


def locate(name: str, what: str, *first: Path) -> Path:
    """A file or directory by its path from ``first``, from here, from the project, or among the applications.

    Raises ValueError, with the nearest name, when there is none.
    """
    places = [*first, Path.cwd(), project_root(), project_root() / DIRECTORY, shipped(DIRECTORY)]
    paths = [place / Path(name).expanduser() for place in places]
    if found := next((path for path in paths if path.exists()), None):
        return found.resolve()
    hint = next((f"; did you mean '{near}'?" for place in places if (near := _nearest(place, Path(name)))), "")
    raise ValueError(f"the {what} '{name}' does not exist in {places[0]}{hint}")


def _nearest(place: Path, wanted: Path) -> Path | None:
    """The existing path whose every part is nearly that of the wanted one."""
    found = Path()
    for part in wanted.parts:
        if not (place / found / part).exists():
            names = [entry.name for entry in (place / found).glob("*")]
            if not (near := difflib.get_close_matches(part, names, n=1, cutoff=0.7)):
                return None
            found /= near[0]
        else:
            found /= part
    return found


def pack(source: Path, config: ConfigManager | None = None) -> archive.Archive:
    """Pack a file or a working directory as `sage-cluster submit` does. Raises ValueError when it is too large."""
    try:
        return archive.pack(source, config)
    except DeploymentError as error:
        raise ValueError(str(error)) from error
