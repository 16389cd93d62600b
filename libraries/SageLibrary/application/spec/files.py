"""Packs an application's working directory."""

from __future__ import annotations

from pathlib import Path

from robot.api import logger

from sage_cluster.config_manager import ConfigManager
from sage_cluster.deployment import archive
from sage_cluster.errors import DeploymentError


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
