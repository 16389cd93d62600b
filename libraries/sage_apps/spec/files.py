"""Packs an application's working directory."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from robot.api import logger

from sage_apps.spec.mounts import Mount, list_exclude_patterns
from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment import archive
from sage_cluster.errors import DeploymentError

LARGE_FILES_ADVICE = "\n  -> name the large files that the application needs in mount="


def create_archive(source: Path, config: ConfigManager | None = None, mounts: Sequence[Mount] = ()) -> archive.Archive:
    """Archive a file or directory in the same way as `sage-cluster submit`, without what is mounted.

    Raises ValueError if the content is too large.
    """
    try:
        return archive.pack_archive(source, config, list_exclude_patterns(mounts))
    except DeploymentError as error:
        raise ValueError(f"{error}{LARGE_FILES_ADVICE * ('the limit is' in error.what)}") from error


def log_omitted_files(source_archive: archive.Archive) -> None:
    """Log the application files that were left out of the archive, and so will not reach the nodes.

    An omitted ``.env`` file is logged as a warning, because many applications need its variables.
    """
    for line in source_archive.omission_summary:
        if ".env" in line:
            logger.warn(f"not sent to the nodes: {line}; pass the variables that the application needs in environment=")
        else:
            logger.info(f"not sent to the nodes: {line}")
