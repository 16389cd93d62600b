"""Keywords that start, stop and scale the cluster, and keep the result for later checks."""

from __future__ import annotations

from datetime import timedelta
from typing import Literal

from robot.api.deco import keyword

from sage_cluster import OperationResult
from sage_harness.blame import make_operation_error
from sage_harness.managers.by_command import CommandBasedManager
from sage_harness.steps.operations import ensure_cluster_running
from sage_harness.vocabulary.node_name import Host, NodeName
from sage_harness.waiting import scale_seconds
from SageLibrary.component import Component
from SageLibrary.tags import OPERATION_TAG

LOCK_WAIT_TIMEOUT = timedelta(minutes=1)


class ClusterKeywords(Component):
    """Cluster operations.

    These keywords pass even if the operation fails on a node. Check the result with `The Operation Should Succeed` or
    `The Operation Should Fail`, or assign it to a variable: a failure that no step reads fails the test at its end. The
    keywords do fail if the cluster is busy, which means that another operation is running.
    """

    @keyword(tags=[OPERATION_TAG])
    def start_the_cluster(self) -> OperationResult:
        """Starts every node that is not running.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Start The Cluster |
        | The Operation Should Succeed |
        """
        return self.store_result(self.context.cluster.start_cluster())

    @keyword(tags=[OPERATION_TAG])
    def the_cluster_is_running(self) -> None:
        """Starts every node that is not running, as a precondition. Fails if the start fails on any node.

        Some cluster managers restart a running cluster when asked to start it. The start is therefore skipped if the
        cluster is already healthy and has no supervisor.

        | The Cluster Is Running |
        """
        ensure_cluster_running(self.context)

    @keyword(tags=[OPERATION_TAG])
    def the_cluster_is_stopped(self) -> None:
        """Stops the cluster, as a precondition. Fails if any node cannot be stopped.

        An external cluster manager, such as ``ray up``, might leave behind processes or files that break later tests.
        When such a manager is under test, ``sage-cluster`` is used to stop the cluster.

        | The Cluster Is Stopped |
        """
        cluster = self.context.cluster
        result = self.store_result(
            cluster.stop_and_clean_up() if isinstance(cluster, CommandBasedManager) else cluster.stop_cluster()
        )
        if not result.success:
            raise make_operation_error(
                f"the test needs a stopped cluster, but '{result.operation}' failed:\n{result.message}", result
            )

    @keyword(tags=[OPERATION_TAG])
    def stop_the_cluster(self, force: bool = False) -> OperationResult:
        """Stops all workers, then the head. With ``force=True`` their processes are killed at once.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Stop The Cluster | force=True |
        """
        return self.store_result(self.context.cluster.stop_cluster(force=force))

    @keyword(tags=[OPERATION_TAG])
    def restart_the_cluster(self, rolling: bool = False) -> OperationResult:
        """Stops and starts the cluster. With ``rolling=True`` only the workers restart, one at a time.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Restart The Cluster | rolling=True |
        """
        options = {"rolling": True} if rolling else {}
        return self.store_result(self.context.cluster.restart_cluster(**options))

    @keyword(tags=[OPERATION_TAG])
    def scale_the_cluster(self, action: Literal["add", "remove"], *workers: Host) -> OperationResult:
        """Adds or removes workers, given as ``host`` or ``host:port``, in parallel.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Scale The Cluster | add | new-worker |
        | Scale The Cluster | remove | worker-1 | worker-2 |
        """
        return self.store_result(self.context.cluster.scale_cluster(action, ",".join(map(str, workers))))

    @keyword(tags=[OPERATION_TAG])
    def start_the_head(self) -> OperationResult:
        """Starts only the head.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Start The Head |
        """
        return self.store_result(self.context.cluster.head.start())

    @keyword(tags=[OPERATION_TAG])
    def stop_the_head(self) -> OperationResult:
        """Stops only the head.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Stop The Head |
        """
        return self.store_result(self.context.cluster.head.stop())

    @keyword(tags=[OPERATION_TAG])
    def restart_the_head(self) -> OperationResult:
        """Restarts only the head. This begins a new Ray session, which the workers must join.

        Fails if the cluster is busy. Check the result with `The Operation Should Succeed`.

        | Restart The Head |
        """
        return self.store_result(self.context.cluster.head.restart())

    @keyword(tags=[OPERATION_TAG])
    def start_workers(self, *names: NodeName) -> OperationResult:
        """Starts the named workers, or all workers if none is named.

        Fails if the cluster is busy or a name is not configured. Check the result with `The Operation Should Succeed`.

        | Start Workers | worker-1 |
        """
        return self.store_result(self.context.cluster.workers.start_workers(names=names or None))

    @keyword(tags=[OPERATION_TAG])
    def stop_workers(self, *names: NodeName) -> OperationResult:
        """Stops the named workers, or all workers if none is named.

        Fails if the cluster is busy or a name is not configured. Check the result with `The Operation Should Succeed`.

        | Stop Workers | worker-1 |
        """
        return self.store_result(self.context.cluster.workers.stop_workers(names=names or None))

    @keyword(tags=[OPERATION_TAG])
    def restart_workers(self, *names: NodeName) -> OperationResult:
        """Restarts the named workers, or all workers if none is named.

        Fails if the cluster is busy or a name is not configured. Check the result with `The Operation Should Succeed`.

        | Restart Workers | worker-1 | worker-2 |
        """
        return self.store_result(self.context.cluster.workers.restart_workers(names=names or None))

    @keyword(tags=[OPERATION_TAG])
    def wait_for_the_lock_and_start_the_cluster(self, within: timedelta = LOCK_WAIT_TIMEOUT) -> OperationResult:
        """Waits for a running operation or repair to end, then starts every node that is not running.

        Fails if the cluster is still busy after ``within``. Check the result with `The Operation Should Succeed`.

        | Wait For The Lock And Start The Cluster | within=2 minutes |
        """
        return self.store_result(self.context.cluster.start_cluster(wait=scale_seconds(within)))
