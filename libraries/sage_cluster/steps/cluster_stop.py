"""The steps that stop a whole cluster, in their order."""

from __future__ import annotations

from sage_cluster.context import ClusterContext
from sage_cluster.coordination.held_settings import HeldSettings
from sage_cluster.model import OperationResult
from sage_cluster.nodes.spec import get_worker_nodes
from sage_cluster.operations.operations import run_and_collect_results
from sage_cluster.steps.former_heads import FormerHeadTracker
from sage_cluster.steps.results import with_warnings
from sage_cluster.steps.stop import stop_head, stop_workers
from sage_cluster.steps.supervisor import stop_non_systemd_supervisor


def stop_cluster(context: ClusterContext, *, force: bool) -> list[OperationResult]:
    """Stop the supervisor, the workers and the head, and return their results in that order.

    If the supervisor cannot be stopped, the error is reported and the nodes are still stopped. This is safe because
    the supervisor never restarts nodes that an operator has stopped. The caller must hold the cluster's lock.
    """
    supervisor_result = stop_non_systemd_supervisor(context)
    context.membership.mark_all_unwanted()
    workers = get_worker_nodes(context.config.load())
    workers_result = run_and_collect_results("stop workers", lambda: stop_workers(context, workers, force=force))
    head_result = run_and_collect_results("stop head", lambda: [stop_head(context, force=force)])
    if head_result.success:
        context.coordinator.record_held_settings(HeldSettings())
    warnings = FormerHeadTracker(context).stop_reachable_heads()
    return [supervisor_result, workers_result, with_warnings(head_result, warnings)]


def stop_for_restart(context: ClusterContext) -> list[OperationResult]:
    """Run `stop_cluster`, but keep the nodes wanted, so that the supervisor repairs those that fail to restart."""
    wanted_names = context.membership.read_wanted_nodes()
    results = stop_cluster(context, force=False)
    context.membership.mark_wanted(wanted_names)
    return results
