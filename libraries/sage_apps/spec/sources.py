"""Parse an application's files, requirements and environment variables from the arguments of a Robot keyword."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sage_apps.spec.generated import write_files
from sage_apps.spec.mounts import Mount
from sage_apps.spec.secrets import VARIABLES_READ_BY_LAB, refuse_secret_in
from sage_apps.spec.versions import read_declared_requirements
from sage_cluster.deployment.requirements import is_requirements_file_name
from sage_cluster.errors import DeploymentError
from sage_harness.vocabulary.paths import locate_path
from sage_harness.vocabulary.shell_words import split_shell_words

SHARED_DIR_ENV_VAR = "SHARED_DIR"
"""The environment variable that holds the path of the directory shared by all nodes."""
CONFIG_SUFFIXES = (".yaml", ".yml", ".json")
PACKAGE_INSTALLER_KEYS = ("pip", "uv")
"""The ``runtime_env`` keys that make Ray install packages. They cannot work on lab nodes, which are offline."""
_ITEM_SEPARATOR = re.compile(r"[,\uff0c](?![^\[]*\])(?!\s*[<>=!~])")
"""Matches a comma between items, but not one inside ``ray[data,train]`` or ``numpy>=1,<3``."""


@dataclass(frozen=True)
class ApplicationSources:
    """An application's files, requirements and environment. ``path`` is its working directory or single script."""

    path: Path
    requirements: tuple[str, ...]
    environment: Mapping[str, str]
    mounts: tuple[Mount, ...] = ()
    driver_environment: Mapping[str, str] = field(default_factory=dict)
    """The values that override ``environment`` for a job's driver, but not for its tasks and actors."""

    @property
    def python_path(self) -> list[str]:
        """The PYTHONPATH entries to use on the nodes.

        Paths inside the working directory are made relative. ``src`` is added if the project has a ``src`` layout.
        """
        entries = [Path(entry) for entry in self.environment.get("PYTHONPATH", "").split(":") if entry]
        paths_on_nodes = [
            str(entry.relative_to(self.path) if entry.is_relative_to(self.path) else entry) for entry in entries
        ]
        has_src_layout = (self.path / "src").is_dir() and not (self.path / "src/__init__.py").exists()
        return list(dict.fromkeys(paths_on_nodes + ["src"] * has_src_layout))


def parse_package_list(value: Any) -> list[str]:  # noqa: ANN401 - one of the forms that Ray accepts
    """Return the package names or requirements files listed in a runtime environment's ``pip`` or ``uv`` field."""
    value = value.get("packages", []) if isinstance(value, dict) else value or []
    lines = [value] if isinstance(value, str) else map(str, value)
    entries = [re.sub(r"^-r\s+(\$\{RAY_RUNTIME_ENV_CREATE_WORKING_DIR\}/)?", "", line) for line in lines]
    if options := "\n".join(entry for entry in entries if entry.startswith("-")):  # valid only in a file
        entries.append(str(write_files((("requirements.txt", options.encode()),)) / "requirements.txt"))
    return [entry for entry in entries if not entry.startswith("-")]


def split_comma_separated(text: str) -> list[str]:
    """Split a comma-separated string into its items."""
    return [item.strip() for item in _ITEM_SEPARATOR.split(text) if item.strip()]


def resolve_requirements(entries: Iterable[str], *preferred_dirs: Path) -> tuple[str, ...]:
    """Validate the requirements, and make the paths of requirements files absolute. Raises ValueError."""
    requirements = tuple(
        str(locate_path(entry, "requirements file", *preferred_dirs)) if is_requirements_file_name(entry) else entry
        for entry in entries
    )
    try:
        read_declared_requirements(requirements)
    except DeploymentError as error:
        raise ValueError(str(error)) from error
    return requirements


def parse_env_assignments(text: str) -> dict[str, str]:
    """Parse shell-style variable assignments such as ``MODE=fast TITLE='two words'``. Raises ValueError."""
    assignments = split_shell_words(text)
    for position, assignment in enumerate(assignments, start=1):
        if not re.match(r"[A-Za-z_][A-Za-z0-9_]*=", assignment):
            raise ValueError(f"word {position} of the environment is not NAME=value; quote a value that has spaces")
    variables = {name: value for name, _, value in (assignment.partition("=") for assignment in assignments)}
    for name in VARIABLES_READ_BY_LAB:
        refuse_secret_in(name, variables.get(name, ""))
    return variables


def locate_working_directory(name: str) -> Path:
    """Locate a working directory. Raises ValueError if it is missing or is a file."""
    path = locate_path(name, "working directory")
    if not path.is_dir():
        raise ValueError(f"the working directory '{name}' is a file; name the directory that has it")
    return path
