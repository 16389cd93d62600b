"""Stops the head or workers for an operator, so that the supervisor does not start them again."""

from __future__ import annotations

from collections.abc import Sequence

from sage_cluster.context import ClusterContext
from sage_cluster.model import NodeResult
from sage_cluster.nodes.spec import RayNode, get_head_node
from sage_cluster.steps.losses import warn_of_losses
from sage_cluster.steps.worker_steps import WorkerSteps


def stop_workers(context: ClusterContext, nodes: Sequence[RayNode], *, force: bool) -> tuple[NodeResult, ...]:
    """Mark workers as unwanted, warn of the work that they lose, and stop them in parallel."""
    context.membership.mark_unwanted(node.name for node in nodes)
    warn_of_losses(context, [node.name for node in nodes])
    return WorkerSteps(context).stop(nodes, force)


def stop_head(context: ClusterContext, *, force: bool, stays_wanted: bool = False) -> NodeResult:
    """Mark the head as unwanted unless ``stays_wanted`` is set, warn of the work that is lost, and stop the head."""
    if not stays_wanted:
        context.membership.mark_unwanted([context.config.load().head.host])
    warn_of_losses(context, [context.config.load().head.host])
    return WorkerSteps(context).stop([get_head_node(context.config.load())], force)[0]
