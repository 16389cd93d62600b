"""Operations of the managers whose results the expectations judge."""

from __future__ import annotations

import json

from robot.api import logger

from sage_cluster import OperationResult
from SageLibrary.context import Context


def keep_result(context: Context, result: OperationResult) -> OperationResult:
    """Log the result of an operation, and let the expectations that follow judge it."""
    context.last_result = result
    logger.info(json.dumps(result.to_dict(), indent=2, default=str))
    return result


def ensure_running(context: Context) -> None:
    """Start what does not run. Raises AssertionError when that fails."""
    if not context.is_supervised and context.cluster.status_cluster().healthy:
        return
    result = keep_result(context, context.cluster.start_cluster())
    if not result.success:
        raise AssertionError(f"the cluster should run first, but '{result.operation}' failed:\n{result.message}")
