"""Finds suites, resources and provisioning steps: in the user's project, in a checkout, or in the installed package."""

from __future__ import annotations

import os
from pathlib import Path

_PACKAGE = Path(__file__).resolve().parent
_INSTALLED = _PACKAGE / "shipped"
"""In a wheel: the checkout's top-level files and directories, in the same layout."""
PROJECT_MARKERS = ("robot.toml", "Vagrantfile", "pyproject.toml", ".git")


class DataNotFoundError(ValueError):
    """A suite, job, workload, project or topology is neither in the user's project nor among the standard ones."""


def checkout() -> Path | None:
    """The checkout that this code runs from; None when it is installed."""
    return None if _INSTALLED.is_dir() else _PACKAGE.parents[1]


def shipped(path: str = "") -> Path:
    """A file or directory that comes with the product, by its path in the repository. It may be read-only."""
    return (checkout() or _INSTALLED) / path


def project_root() -> Path:
    """The nearest directory at or above the working directory with one of `PROJECT_MARKERS`, else that directory."""
    try:
        start = Path.cwd()
    except FileNotFoundError:  # it was removed
        return shipped()
    places = (start, *start.parents)
    return next((place for place in places if any(os.path.lexists(place / name) for name in PROJECT_MARKERS)), start)


def listing(directory: str, suffix: str) -> dict[str, Path]:
    """The files with this suffix in a directory such as ``resources/jobs``, by stem; the project's replace ours."""
    paths = [path for root in (shipped(), project_root()) for path in (root / directory).glob(f"[!._]*{suffix}")]
    return dict(sorted({path.stem: path for path in paths}.items()))


def find(directory: str, name: str | Path, suffix: str = "") -> Path:
    """A file by its name, with or without the suffix, or by its path; without a suffix, a directory.

    Tried in order: the project's ``directory``, the path as it is, our ``directory``, and the path in our repository.
    Raises DataNotFoundError, which lists the names that there are.
    """
    for place in (project_root() / directory, Path(), shipped(directory), shipped()):
        for path in (place / name, place / f"{name}{suffix}"):
            if os.path.isfile(path) if suffix else os.path.isdir(path):  # noqa: PTH112, PTH113 - Path's can raise
                return path.absolute()
    raise DataNotFoundError(
        f"'{name}' does not exist, also not in {project_root() / directory} or among the standard ones; "
        f"there are: {', '.join(listing(directory, suffix))}"
    )


def cache_directory() -> Path:
    """Where large files that can be made again are kept: ``results`` of a checkout, else the user's cache."""
    if root := checkout():
        return root / "results"
    named = Path(os.environ.get("XDG_CACHE_HOME", ""))
    return (named if named.is_absolute() else Path.home() / ".cache") / "sage-lab"
