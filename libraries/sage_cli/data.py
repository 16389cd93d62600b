"""Finds suites, resources and provisioning steps: in the user's project, in a checkout, or in the installed package."""

from __future__ import annotations

import os
from pathlib import Path

_PACKAGE_DIRECTORY = Path(__file__).resolve().parent
_INSTALLED_DATA_DIRECTORY = _PACKAGE_DIRECTORY / "shipped"
"""The directory in which an installed package keeps its data files. Its layout matches the repository's."""
PROJECT_MARKERS = ("robot.toml", "Vagrantfile", "pyproject.toml", ".git")


class DataNotFoundError(ValueError):
    """Raised when a suite, job, workload, project or topology is not in the user's project or the bundled files."""


def find_checkout_root() -> Path | None:
    """Return the root of the source checkout, or None if this code runs from an installed package."""
    return None if _INSTALLED_DATA_DIRECTORY.is_dir() else _PACKAGE_DIRECTORY.parents[1]


def get_bundled_path(path: str = "") -> Path:
    """Return the location of a bundled file or directory, which may be read-only.

    ``path`` is relative to the root of the repository.
    """
    return (find_checkout_root() or _INSTALLED_DATA_DIRECTORY) / path


def find_project_root() -> Path:
    """Return the root directory of the user's project.

    Search upwards from the working directory for one of `PROJECT_MARKERS`. If there is none, return the working
    directory.
    """
    try:
        working_directory = Path.cwd()
    except FileNotFoundError:  # the working directory was removed
        return get_bundled_path()
    directories = (working_directory, *working_directory.parents)
    return next(
        (directory for directory in directories if any(os.path.lexists(directory / name) for name in PROJECT_MARKERS)),
        working_directory,
    )


def list_data_files(directory: str, suffix: str) -> dict[str, Path]:
    """Return the files in a data directory such as ``resources/jobs``, keyed by name without the suffix.

    A file in the user's project overrides a bundled file of the same name.
    """
    paths = [
        path
        for root in (get_bundled_path(), find_project_root())
        for path in (root / directory).glob(f"[!._]*{suffix}")
    ]
    return dict(sorted({path.stem: path for path in paths}.items()))


def find_data_path(directory: str, name: str | Path, suffix: str = "") -> Path:
    """Return the absolute path of the data file ``name``, which may be given with or without ``suffix``.

    If ``suffix`` is empty, look for a directory instead of a file. These locations are searched in order:

    1. ``directory`` in the user's project.
    2. The working directory.
    3. ``directory`` in the data bundled with this package.
    4. The top level of the bundled data.

    Raises DataNotFoundError, with a list of the available names, if nothing is found.
    """
    for base_directory in (find_project_root() / directory, Path(), get_bundled_path(directory), get_bundled_path()):
        for path in (base_directory / name, base_directory / f"{name}{suffix}"):
            if os.path.isfile(path) if suffix else os.path.isdir(path):  # noqa: PTH112, PTH113 - Path's can raise
                return path.absolute()
    raise DataNotFoundError(
        f"'{name}' does not exist here, in {find_project_root() / directory} or among the standard ones; "
        f"there are: {', '.join(list_data_files(directory, suffix))}"
    )


def get_cache_directory() -> Path:
    """Return the cache directory, which holds large files that can be rebuilt.

    A source checkout uses its ``results`` directory. An installed package uses the user's cache directory.
    """
    if root := find_checkout_root():
        return root / "results"
    cache_home = Path(os.environ.get("XDG_CACHE_HOME", ""))
    return (cache_home if cache_home.is_absolute() else Path.home() / ".cache") / "sage-lab"
