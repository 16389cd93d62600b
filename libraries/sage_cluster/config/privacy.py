"""Decides which directories on a node the managers close to other users."""

from __future__ import annotations

from sage_cluster.config.migration import FORMER_DEFAULT_DIRECTORIES
from sage_cluster.config.schema import DEFAULT_TEMP_DIR

OWN_PATH_PREFIXES = ("/tmp/sage-", "~/.sage/")  # noqa: S108 - on the nodes


def is_private_directory(path: str) -> bool:
    """Return whether a configured path is among the managers' own. Any other may have readers, as a log shipper."""
    return path.startswith(OWN_PATH_PREFIXES) or path in {DEFAULT_TEMP_DIR, *FORMER_DEFAULT_DIRECTORIES}
