"""Run stress test operations on a real cluster, and compare the cluster with a model of its expected state."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass

from sage_cli.waiting import Deadline, wait_while
from sage_cluster import ClusterManager, OperationResult, SageError
from sage_harness.waiting import POLL_SECONDS, scale_seconds
from sage_lab import Lab, LabError
from SageLibrary.selftest.stress.model import Action, ClusterModel, Operation
from SageLibrary.selftest.stress.observed import REFRESH_INTERVAL_KEY, find_differences, take_cluster_snapshot

SETTLE_TIMEOUT_SECONDS = 10.0
"""How long the cluster may differ from the model. Killed processes and Ray's node list take a moment to catch up."""


@dataclass(frozen=True)
class OperationOutcome:
    """An operation's result, with its error if it failed."""

    success: bool
    error: str = ""


def run_cluster_operation(
    cluster: ClusterManager, operation: Operation, lock_wait_seconds: float = 0.0
) -> OperationOutcome:
    """Run an operation, waiting up to ``lock_wait_seconds`` seconds for the cluster lock.

    If the manager rejects the operation, a failed outcome is returned and no exception is raised.
    """
    config, worker_manager, worker = cluster.config, cluster.workers, operation.worker
    handler_by_action: dict[Action, Callable[[], object]] = {
        Action.START_ALL: lambda: cluster.start_cluster(wait=lock_wait_seconds),
        Action.STOP_ALL: lambda: cluster.stop_cluster(wait=lock_wait_seconds),
        Action.RESTART_ALL: lambda: cluster.restart_cluster(wait=lock_wait_seconds),
        Action.STATUS: cluster.status_cluster,
        Action.CONFIGURE: lambda: config.set(REFRESH_INTERVAL_KEY, operation.refresh_interval),
        Action.ADD_TO_CONFIG: lambda: config.add_worker_ssh_host(worker, 22),
        Action.KILL: lambda: worker_manager.simulate_failure(worker),
        Action.ADD: lambda: cluster.scale_cluster("add", worker, wait=lock_wait_seconds),
        Action.REMOVE: lambda: cluster.scale_cluster("remove", worker, wait=lock_wait_seconds),
        Action.START: lambda: worker_manager.start_workers(names=[worker], wait=lock_wait_seconds),
        Action.STOP: lambda: worker_manager.stop_workers(names=[worker], wait=lock_wait_seconds),
        Action.RESTART: lambda: worker_manager.restart_workers(names=[worker], wait=lock_wait_seconds),
    }
    try:
        result = handler_by_action[operation.action]()
    except SageError as error:
        return OperationOutcome(False, str(error))
    if isinstance(result, OperationResult):
        return OperationOutcome(result.success, result.message)
    return OperationOutcome(result is not False)


class RealCluster:
    """The real cluster in a stress test.

    Operations go through the cluster manager. The resulting state is read from the status report, from Ray and from the
    nodes.
    """

    def __init__(self, lab: Lab, cluster: ClusterManager, get_alive_nodes: Callable[[], frozenset[str]]) -> None:
        """Wrap a lab's cluster. ``get_alive_nodes`` must return the nodes that Ray reports as ALIVE."""
        self._lab = lab
        self._cluster = cluster
        self._get_alive_nodes = get_alive_nodes

    def perform(self, operation: Operation) -> OperationOutcome:
        return run_cluster_operation(self._cluster, operation)

    def find_differences_after_settling(self, model: ClusterModel) -> list[str]:
        """Wait briefly for the cluster to match the model, and return any differences that remain."""
        deadline = Deadline(scale_seconds(SETTLE_TIMEOUT_SECONDS))
        return wait_while(
            lambda: self._find_differences(model, time.monotonic()), deadline, interval_seconds=POLL_SECONDS
        )

    def _find_differences(self, model: ClusterModel, now: float) -> list[str]:
        try:
            alive_nodes = self._get_alive_nodes() if model.is_head_running else frozenset()
            return find_differences(
                model, take_cluster_snapshot(self._lab, self._cluster, model.potential_workers, alive_nodes), now
            )
        except (SageError, LabError, OSError, ValueError, KeyError) as error:
            return [f"the cluster could not be looked at: {type(error).__name__}: {error}"]
