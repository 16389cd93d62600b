"""Helpers for naming and selecting managed environments.

A managed environment is a copy of Python and Ray that sage-cluster installs on the nodes.
"""

from __future__ import annotations

import re
from typing import Annotated

from pydantic import BaseModel, Field

from sage_cluster.config.schema import Config
from sage_cluster.errors import ConfigError

ENVIRONMENT_SECTION = "environment"
ENVIRONMENT_SELECTION_KEY = (ENVIRONMENT_SECTION, "selection")
PYTHON_AND_RAY_VERSION_KEYS = (("cluster", "python_version"), ("cluster", "ray_version"))
ENVIRONMENT_NAME_PATTERN = re.compile(r"python([0-9.]+)-ray([0-9.]+)-[0-9a-f]{6}")
UNMANAGED_ENVIRONMENT_NAME = ""
"""The environment name that stands for the Python and Ray already installed on the nodes."""
EnvironmentName = Annotated[str, Field(pattern=f"^({ENVIRONMENT_NAME_PATTERN.pattern})?$")]


class EnvironmentSelection(BaseModel, frozen=True):
    """Records which Python and Ray environment the nodes use, and which one they used before.

    ``is_proven`` becomes true once the cluster has started successfully in the current environment.
    """

    current: EnvironmentName = UNMANAGED_ENVIRONMENT_NAME
    previous: EnvironmentName | None = None
    is_proven: bool = True


def get_requested_versions(config: Config) -> tuple[str, str] | None:
    """Return the configured Python and Ray versions, or None. Raises ConfigError if only one of the two is set."""
    python_version, ray_version = config.cluster.python_version, config.cluster.ray_version
    if bool(python_version) != bool(ray_version):
        raise ConfigError(
            "a managed environment needs both cluster.python_version and cluster.ray_version",
            fix="set the other one too, or remove both",
        )
    return (python_version, ray_version) if python_version and ray_version else None


def has_requested_versions(name: str, config: Config) -> bool:
    """Return whether the environment called ``name`` has the Python and Ray versions that ``config`` requests.

    Versions match by prefix: a requested 3.12 matches any 3.12.x.
    """
    configured_versions = config.cluster.python_version, config.cluster.ray_version
    if not (match := ENVIRONMENT_NAME_PATTERN.fullmatch(name)):
        return not any(configured_versions)
    return all(
        f"{version}.".startswith(f"{requested_version}.")
        for version, requested_version in zip(match.groups(), configured_versions, strict=True)
    )


def describe_environment(name: str) -> str:
    """Format an environment's name for display, for example as "Python 3.12.11 and Ray 2.61.0"."""
    return ENVIRONMENT_NAME_PATTERN.sub(r"Python \1 and Ray \2", name) or "the nodes' own Python and Ray"
