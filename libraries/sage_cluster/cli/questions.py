"""The question before a command stops nodes, which names the work that would end."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Literal

import click

from sage_cluster.cli.call import CliInvocation, confirm
from sage_cluster.errors import RefusedError, SageError

if TYPE_CHECKING:
    from sage_cluster.context import ClusterContext

Scope = Literal["cluster", "head", "workers", "addresses", "unknown workers"]


def confirm_stop(call: CliInvocation, question: str, assume_yes: bool, scope: Scope, names: Sequence[str] = ()) -> None:
    """Ask as `confirm` does, after naming what ends on the nodes in ``scope``. ``names`` selects among the workers.

    Without a terminal, a removal that would end work for good raises RefusedError.
    """
    if not assume_yes and not sys.stdin.isatty() and scope in ("addresses", "unknown workers"):
        _refuse_final_losses(call, scope, names)
    if not assume_yes and sys.stdin.isatty():
        with suppress(SageError):  # the command itself reports it
            for node, loss in _find_losses(call, scope, names).items():
                click.secho(f"{node}: {loss}", fg="yellow", err=True)
    confirm(question, assume_yes)


def confirm_roll(call: CliInvocation, assume_yes: bool, names: Sequence[str] = ()) -> None:
    """Ask as `confirm` does, but only if a roll of these workers, or of all, ends work or may do so.

    Without a terminal, a roll that would end work for good raises RefusedError.
    """
    if not assume_yes and not sys.stdin.isatty():
        _refuse_final_losses(call, "workers", names)
    if not assume_yes and sys.stdin.isatty():
        losses = _find_losses_of_roll(call, names)
        for subject, loss in losses.items():
            click.secho(f"{subject}: {loss}", fg="yellow", err=True)
        confirm("Restart the workers, and end this work?", not losses)


def _find_losses_of_roll(call: CliInvocation, names: Sequence[str]) -> dict[str, str]:
    from sage_cluster.context import ClusterContext
    from sage_cluster.steps.losses import find_losses
    from sage_cluster.steps.roll_guard import RollGuard

    losses: dict[str, str] = {}
    with closing(ClusterContext.of(call.config_manager)) as context, suppress(SageError):  # the roll reports it
        context.coordinator.fetch_shared_config()  # another operator may have added workers, or deployed
        workers = [*names] or [*context.config.load().names_by_place.values()]
        losses |= find_losses(context, workers, is_rolling=True)
        losses |= RollGuard(context).find_outages(workers)
    return losses


def _refuse_final_losses(call: CliInvocation, scope: Scope, names: Sequence[str]) -> None:
    from sage_cluster.context import ClusterContext
    from sage_cluster.steps.losses import find_final_losses

    losses: dict[str, str] = {}
    with closing(ClusterContext.of(call.config_manager)) as context, suppress(SageError):  # the command reports it
        context.coordinator.fetch_shared_config()  # another operator may have added workers
        if nodes := _select_nodes(call, context, scope, names):
            losses = find_final_losses(context, nodes)
    if losses:
        raise RefusedError(
            "; ".join(f"this would end {text} on {node}" for node, text in losses.items()),
            fix="try again when that work has ended, or add --yes to end it",
        )


def _find_losses(call: CliInvocation, scope: Scope, names: Sequence[str]) -> dict[str, str]:
    from sage_cluster.context import ClusterContext
    from sage_cluster.steps.losses import find_losses

    with closing(ClusterContext.of(call.config_manager)) as context:
        return find_losses(context, _select_nodes(call, context, scope, names))


def _select_nodes(call: CliInvocation, context: ClusterContext, scope: Scope, names: Sequence[str]) -> list[str]:
    from sage_cluster.steps.addresses import resolve_nodes_to_remove
    from sage_cluster.steps.worker_steps import WorkerSteps

    if scope == "addresses":
        return [node.name for node in resolve_nodes_to_remove(context.config, ",".join(names))]
    if scope == "unknown workers":
        return [node.name for node in WorkerSteps(context).find_unknown_nodes()]
    head, *workers = call.get_nodes()
    return {"cluster": [head, *workers], "head": [head], "workers": [*names] or workers}[scope]
