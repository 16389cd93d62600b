"""Runs a function for many nodes in parallel, and records the outcome and duration for each node."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from typing import TypeVar

from sage_cli.waiting import Deadline
from sage_cluster.context import ClusterContext
from sage_cluster.errors import DefectError, RayStartError, SageError
from sage_cluster.model import NodeResult
from sage_cluster.nodes.spec import RayNode
from sage_cluster.nodes.status import UnknownNode
from sage_cluster.ssh.pool import map_in_parallel

ResultT = TypeVar("ResultT")


Node = TypeVar("Node", RayNode, UnknownNode)


def run_on_nodes(
    context: ClusterContext,
    nodes: Sequence[Node],
    work: Callable[[Node], Mapping[str, object]],
    *,
    running_phase: str,
    success_phase: str,
    max_parallel: int | None = None,
) -> tuple[NodeResult, ...]:
    """Call ``work`` for all nodes in parallel, and return a result for each node.

    Each node's progress is reported as ``running_phase``, such as "stopping", and then as ``success_phase``, such as
    "stopped". If ``work`` raises an exception, the node gets a failed result whose phase is ``running_phase``.

    ``max_parallel`` is the maximum number of parallel calls, and defaults to ``ssh.max_connections``.
    """

    def run_on_node(node: Node) -> NodeResult:
        start_time = time.monotonic()
        context.report(node.name, running_phase)
        try:
            context.coordinator.check_lease_held()
            details = dict(work(node))
        except Exception as error:  # noqa: BLE001 - a bug on one node must not hide the other nodes' results
            context.report(node.name, f"{running_phase} failed")
            failure = error if isinstance(error, SageError) else DefectError.of(error, node.name)
            elapsed = time.monotonic() - start_time
            return NodeResult(node.name, False, running_phase, elapsed, str(failure), error_kind=failure.kind)
        context.report(node.name, success_phase)
        return NodeResult(node.name, True, success_phase, time.monotonic() - start_time, details=details)

    results = []
    for _, result in map_in_parallel(nodes, run_on_node, max_parallel or context.config.load().ssh.max_connections):
        if isinstance(result, SageError):
            raise result
        results.append(result)
    return tuple(results)


def start_with_retry(context: ClusterContext, node: RayNode, start_ray: Callable[[float], ResultT]) -> ResultT:
    """Start Ray on a node within ``cluster.start_timeout`` seconds, and retry once if `ray start` itself fails.

    ``start_ray`` makes one attempt, and receives the remaining seconds as its timeout. An attempt can fail on a healthy
    but busy machine, because a raylet exits if its agent processes take over 15 s to start. Raises NodeError or
    SshError.
    """
    deadline = Deadline(context.config.load().cluster.start_timeout)
    try:
        return start_ray(max(1.0, deadline.remaining_seconds()))
    except RayStartError as error:
        if deadline.has_expired():
            raise
        context.journal.record("retry", node=node.name, error=str(error))
        context.report(node.name, "starting again")
    return start_ray(max(1.0, deadline.remaining_seconds()))
