"""Progress reporting for running operations."""

from __future__ import annotations

import logging
from collections.abc import Callable

ProgressCallback = Callable[[str, str], None]
"""A callback that receives a node's name and the phase that the node has reached. Any thread may call it."""


def log_progress(node: str, phase: str) -> None:
    """Log a node's progress to the `sage_cluster` logger at level INFO. This is the default progress callback."""
    logging.getLogger("sage_cluster").info("%s: %s", node, phase)
