"""Runs cluster operations and stores their results for later checks."""

from __future__ import annotations

import json

from robot.api import logger

from sage_cluster import OperationResult
from sage_harness.blame import make_operation_error
from sage_harness.context import Context


def store_result(context: Context, result: OperationResult) -> OperationResult:
    """Log the result of an operation, and store it for later checks."""
    context.last_result = result
    if not result.success:
        context.unread_failures.append(result)
    logger.info(json.dumps(result.to_dict(), indent=2, default=str))
    return result


def ensure_cluster_running(context: Context) -> None:
    """Start all nodes that are not running. Raises AssertionError if the start fails."""
    if not context.is_supervised and context.cluster.status_cluster().healthy:
        return
    result = store_result(context, context.cluster.start_cluster())
    if not result.success:
        context.unread_failures.remove(result)
        raise make_operation_error(
            f"the test needs a running cluster, but '{result.operation}' failed:\n{result.message}", result
        )
