"""Builds the results of steps that are not those of single nodes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace

from sage_cluster.errors import SageError
from sage_cluster.model import OperationResult


def with_warnings(result: OperationResult, warnings: Sequence[str]) -> OperationResult:
    """Return a copy of the result with the warnings added to each node's details."""
    nodes = (
        replace(node, details={**node.details, "warnings": [*node.details.get("warnings", ()), *warnings]})
        for node in result.nodes
    )
    return replace(result, nodes=tuple(nodes)) if warnings else result


def run_and_wrap_result(operation_name: str, action: Callable[[], object]) -> OperationResult:
    """Call ``action``, and return a result without nodes. A SageError becomes the result's error."""
    try:
        action()
    except SageError as error:
        return OperationResult(operation_name, error=str(error), error_kind=error.kind)
    return OperationResult(operation_name)
