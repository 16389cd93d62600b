"""Passes a running cluster from one suite to the next, if both ask for it."""

from __future__ import annotations

from robot.api import logger

from sage_cluster import SageError
from sage_harness.context import Context


def can_take_over_cluster(context: Context) -> bool:
    """Return whether the cluster is in the state that a start with the current configuration would leave it in.

    The status warns of each setting that differs from the running one, and of unfinished operations.
    """
    config_path = context.lab.config_path
    original_config = config_path.read_bytes()
    try:
        context.cluster.config.set("recovery.enabled", False)  # or the missing supervisor would be a warning
        status = context.cluster.status_cluster()
    except SageError as error:
        logger.info(f"the previous suite's cluster is not used: {error}")
        return False
    finally:
        config_path.write_bytes(original_config)
    obstacles = [
        *([] if status.healthy else ["not every node is running"]),
        *(f"{name} is not in the configuration" for name in status.unknown_nodes),
        *(["it has declared work"] if status.work else []),
        *(["repairs are paused"] if status.paused else []),
        *status.warnings,
    ]
    logger.info(f"the previous suite's cluster is {'not used: ' + '; '.join(obstacles) if obstacles else 'used'}")
    return not obstacles
