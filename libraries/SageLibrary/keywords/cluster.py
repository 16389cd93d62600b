"""Keywords for what an operator does to a cluster. Each keeps its result for the expectations that follow."""

from __future__ import annotations

from datetime import timedelta
from typing import Literal

from robot.api.deco import keyword

from sage_cluster import OperationResult
from SageLibrary.arguments.node_name import Host, NodeName
from SageLibrary.keywords.component import Component
from SageLibrary.managers.by_command import ManagersByCommand
from SageLibrary.steps.operations import ensure_running
from SageLibrary.tags import OPERATION
from SageLibrary.waiting import stretched

MINUTE = timedelta(minutes=1)


class ClusterKeywords(Component):
    """Operations."""

    @keyword(tags=[OPERATION])
    def start_the_cluster(self) -> OperationResult:
        """Start what does not run. The result is judged by `The Operation Should Succeed` and its neighbours."""
        return self.keep(self.context.cluster.start_cluster())

    @keyword(tags=[OPERATION])
    def let_the_cluster_run(self) -> None:
        """Start what does not run, for the steps that follow; it fails when something does not run then.

        Where all runs already, nothing is asked of managers without a supervisor: not all leave alone what runs.
        """
        ensure_running(self.context)

    @keyword(tags=[OPERATION])
    def let_nothing_run(self) -> None:
        """Stop the cluster, for the steps that follow; it fails when something still runs then.

        Other managers that are known by their commands are not asked: what their stop leaves would fail tests of other
        things.
        """
        cluster = self.context.cluster
        result = self.keep(cluster.clear() if isinstance(cluster, ManagersByCommand) else cluster.stop_cluster())
        if not result.success:
            raise AssertionError(f"nothing should run first, but '{result.operation}' failed:\n{result.message}")

    @keyword(tags=[OPERATION])
    def stop_the_cluster(self, force: bool = False) -> OperationResult:
        """Stop all workers, then the head; with ``force`` at once."""
        return self.keep(self.context.cluster.stop_cluster(force=force))

    @keyword(tags=[OPERATION])
    def restart_the_cluster(self, rolling: bool = False) -> OperationResult:
        """Stop everything, then start everything; ``rolling``: the workers one after another, while jobs go on."""
        how = {"rolling": True} if rolling else {}
        return self.keep(self.context.cluster.restart_cluster(**how))

    @keyword(tags=[OPERATION])
    def scale_the_cluster(self, action: Literal["add", "remove"], *workers: Host) -> OperationResult:
        """Add or remove workers given as ``host`` or ``host:port``: several at once.

        | Scale The Cluster | add | new-worker |
        | Scale The Cluster | remove | worker-1 | worker-2 |
        """
        return self.keep(self.context.cluster.scale_cluster(action, ",".join(map(str, workers))))

    @keyword(tags=[OPERATION])
    def start_the_head(self) -> OperationResult:
        """Start the head only."""
        return self.keep(self.context.cluster.head.start())

    @keyword(tags=[OPERATION])
    def stop_the_head(self) -> OperationResult:
        """Stop the head only."""
        return self.keep(self.context.cluster.head.stop())

    @keyword(tags=[OPERATION])
    def restart_the_head(self) -> OperationResult:
        """Stop and start the head only; the workers have to join its new session."""
        return self.keep(self.context.cluster.head.restart())

    @keyword(tags=[OPERATION])
    def start_workers(self, *names: NodeName) -> OperationResult:
        """Start the named workers, or all."""
        return self.keep(self.context.cluster.workers.start_workers(names=names or None))

    @keyword(tags=[OPERATION])
    def stop_workers(self, *names: NodeName) -> OperationResult:
        """Stop the named workers, or all."""
        return self.keep(self.context.cluster.workers.stop_workers(names=names or None))

    @keyword(tags=[OPERATION])
    def restart_workers(self, *names: NodeName) -> OperationResult:
        """Restart the named workers, or all."""
        return self.keep(self.context.cluster.workers.restart_workers(names=names or None))

    @keyword(tags=[OPERATION])
    def start_the_cluster_when_it_is_free(self, within: timedelta = MINUTE) -> OperationResult:
        """Start what does not run, after the operation or repair that is under way."""
        return self.keep(self.context.cluster.start_cluster(wait=stretched(within).total_seconds()))
