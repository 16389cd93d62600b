"""Helpers for naming and selecting managed environments.

A managed environment is a copy of Python and Ray that sage-cluster installs on the nodes, or a set of images.
"""

from __future__ import annotations

import re
from typing import Annotated

from pydantic import BaseModel, Field

from sage_cluster.config.images import IMAGE_ENVIRONMENT_PREFIX
from sage_cluster.config.schema import Config
from sage_cluster.errors import ConfigError

ENVIRONMENT_SECTION = "environment"
ENVIRONMENT_SELECTION_KEY = (ENVIRONMENT_SECTION, "selection")
PYTHON_AND_RAY_VERSION_KEYS = (("cluster", "python_version"), ("cluster", "ray_version"))
ENVIRONMENT_KEYS = (*PYTHON_AND_RAY_VERSION_KEYS, ("cluster", "image"))
IMAGE_LOCK_NAME = "images"
ENVIRONMENT_NAME_PATTERN = re.compile(r"python([0-9.]+)-ray([0-9.]+)-[0-9a-f]{6}")
ANY_ENVIRONMENT_PATTERN = f"({ENVIRONMENT_NAME_PATTERN.pattern}|{IMAGE_ENVIRONMENT_PREFIX}[0-9a-f]{{12}})"
UNMANAGED_ENVIRONMENT_NAME = ""
"""The environment name that stands for the Python and Ray already installed on the nodes."""
EnvironmentName = Annotated[str, Field(pattern=f"^{ANY_ENVIRONMENT_PATTERN}?$")]


class EnvironmentSelection(BaseModel, frozen=True):
    """Records which Python and Ray environment the nodes use, and which one they used before.

    ``is_proven`` becomes true once the cluster has started successfully in the current environment.
    """

    current: EnvironmentName = UNMANAGED_ENVIRONMENT_NAME
    previous: EnvironmentName | None = None
    is_proven: bool = True


def get_requested_versions(config: Config) -> tuple[str, str] | None:
    """Return the configured Python and Ray versions, or None.

    Raises ConfigError if only one of the two is set, or if the configured images cannot be used.
    """
    _check_requested_images(config)
    python_version, ray_version = config.cluster.python_version, config.cluster.ray_version
    if bool(python_version) != bool(ray_version):
        raise ConfigError(
            "a managed environment needs both cluster.python_version and cluster.ray_version",
            fix="set the other one too, or remove both",
        )
    return (python_version, ray_version) if python_version and ray_version else None


def _check_requested_images(config: Config) -> None:
    if config.requested_images.sections and (config.cluster.python_version or config.cluster.ray_version):
        raise ConfigError(
            "cluster.python_version and cluster.ray_version are not supported with an image",
            fix="remove them, or the key image",
        )
    for worker in (None, *config.workers):
        if (image := config.requested_images.get_image(config.list_image_sections(worker))) and not image.name:
            raise ConfigError(f"the image of {worker or 'the head'} has no name", fix="set image.name")


def has_requested_versions(name: str, config: Config) -> bool:
    """Return whether the environment called ``name`` has the Python and Ray versions that ``config`` requests.

    Versions match by prefix: a requested 3.12 matches any 3.12.x. Images match only the environment of ``config``.
    """
    configured_versions = config.cluster.python_version, config.cluster.ray_version
    if config.requested_images.sections or name.startswith(IMAGE_ENVIRONMENT_PREFIX):
        if name != config.environment_name or not (lock := config.image_lock) or any(configured_versions):
            return False
        return all(
            lock.get_image(sections) == config.requested_images.get_image(sections)
            for sections in map(config.list_image_sections, (None, *config.workers))
        )
    if not (match := ENVIRONMENT_NAME_PATTERN.fullmatch(name)):
        return not any(configured_versions)
    return all(
        f"{version}.".startswith(f"{requested_version}.")
        for version, requested_version in zip(match.groups(), configured_versions, strict=True)
    )


def describe_environment(name: str) -> str:
    """Format an environment's name for display, for example as "Python 3.12.11 and Ray 2.61.0"."""
    return ENVIRONMENT_NAME_PATTERN.sub(r"Python \1 and Ray \2", name) or "the nodes' own Python and Ray"
