"""Restarts workers one at a time, so that the cluster's work continues."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SageError
from sage_cluster.model import NodeResult
from sage_cluster.nodes.spec import RayNode, get_head_node
from sage_cluster.on_node.protocol import RayNodeInfo
from sage_cluster.parallel import run_on_nodes
from sage_cluster.provisioning.prepare import StartKind
from sage_cluster.steps.worker_steps import WorkerSteps

RESTART_NOT_BEGUN_PHASE = "waiting"
"""The phase that is reported for a worker whose restart never began."""


class _RequiredWorkerDownError(Exception):
    """The rolling restart cannot continue, because another worker is already down. The message names that worker."""


class RollingRestart:
    """Restarts workers so that at most one is down at a time."""

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._worker_steps = WorkerSteps(context)

    def run(
        self,
        workers: Sequence[RayNode],
        required_worker_names: Collection[str],
        *,
        names_to_skip_if_down: Collection[str] = (),
    ) -> tuple[NodeResult, ...]:
        """Drain, stop and start each worker in turn, waiting until Ray reports it as ALIVE before continuing.

        Workers that are already down are started first, or skipped if they are in ``names_to_skip_if_down``.

        ``required_worker_names`` lists the workers that must be up before another worker may be stopped. If one of them
        is down, the remaining workers are not restarted, and their results explain why.
        """
        try:
            alive_names = {row["node_name"] for row in self._query_alive_nodes()[1]}
        except SageError as error:
            return tuple(NodeResult(node.name, False, RESTART_NOT_BEGUN_PHASE, error=str(error)) for node in workers)
        skipped_names = set(names_to_skip_if_down) - alive_names
        workers, required_worker_names = (
            [node for node in workers if node.name not in skipped_names],
            set(required_worker_names) - skipped_names,
        )
        results: dict[str, NodeResult] = {}
        failed_node_name = ""
        for node in sorted(workers, key=lambda worker: worker.name in alive_names):
            try:
                result = (
                    make_skipped_result(node.name, f"{failed_node_name} is away")
                    if failed_node_name
                    else self._restart_worker(node, required_worker_names)
                )
            except _RequiredWorkerDownError as error:
                return tuple(
                    results.get(worker.name, make_skipped_result(worker.name, str(error))) for worker in workers
                )
            results[node.name] = result
            if not result.success and not failed_node_name:
                failed_node_name = node.name
        return tuple(results[node.name] for node in workers)

    def _restart_worker(self, node: RayNode, required_worker_names: Collection[str]) -> NodeResult:
        start_time = time.monotonic()
        stop_details: Mapping[str, Any] = {}
        try:
            head_address, alive_nodes = self._query_alive_nodes()
            alive_nodes_by_name = {ray_node_info["node_name"]: ray_node_info for ray_node_info in alive_nodes}
            ray_node_info = alive_nodes_by_name.get(node.name)
            if ray_node_info:
                down_worker_names = [
                    name for name in required_worker_names if name != node.name and name not in alive_nodes_by_name
                ]
                if down_worker_names:
                    raise _RequiredWorkerDownError(f"{', '.join(down_worker_names)} is away")
                self._context.journal.record("away", node=node.name)
                drain_and_stop = partial(
                    self._worker_steps.drain_and_stop, head_address=head_address, node_id=ray_node_info["node_id"]
                )
                stop_result = run_on_nodes(
                    self._context, [node], drain_and_stop, running_phase="draining", success_phase="stopped"
                )[0]
                if not stop_result.success:
                    return stop_result
                stop_details = stop_result.details
            result = self._worker_steps.start([node], kind=StartKind.RESTART)[0]
        except SageError as error:
            result = NodeResult(node.name, False, "restarting", error=str(error))
        elapsed_seconds = time.monotonic() - start_time
        if result.success:
            self._context.journal.record("back", node=node.name, seconds=round(elapsed_seconds, 3))
        details = {
            **result.details,
            "drained": stop_details.get("drained", False),
            "warnings": [*stop_details.get("warnings", ()), *result.details.get("warnings", ())],
        }
        return replace(result, elapsed=elapsed_seconds, details=details)

    def _query_alive_nodes(self) -> tuple[str, list[RayNodeInfo]]:
        """Return the head's address and the nodes that Ray reports as ALIVE. Raises NodeError or SshError."""
        head_probe, raylet = self._worker_steps.probe_running_head()
        if "nodes" not in head_probe:
            raise NodeError(
                f"Ray did not list its nodes: {head_probe.get('ray_problem', 'no GCS runs')}",
                where=get_head_node(self._context.config.load()).name,
                fix="check gcs_server.out: sage-cluster logs head",
            )
        return raylet["address"], [row for row in head_probe["nodes"] if row["state"] == "ALIVE"]


def make_skipped_result(node_name: str, reason: str) -> NodeResult:
    """Return a failed result for a worker whose restart was skipped because of a problem with another worker.

    ``reason`` describes that problem, for example "worker-2 is away".
    """
    error = (
        f"{node_name}: not restarted, because {reason}\n  -> see to that first, then restart again, or add --no-check"
    )
    return NodeResult(node_name, False, RESTART_NOT_BEGUN_PHASE, error=error)
