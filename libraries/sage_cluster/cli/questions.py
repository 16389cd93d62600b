"""The question before a command stops nodes, which names the work that would end."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import closing, suppress
from typing import Literal

import click

from sage_cluster.cli.call import CliInvocation, confirm
from sage_cluster.errors import SageError

Scope = Literal["cluster", "head", "workers", "addresses", "unknown workers"]


def confirm_stop(call: CliInvocation, question: str, assume_yes: bool, scope: Scope, names: Sequence[str] = ()) -> None:
    """Ask as `confirm` does, after naming what ends on the nodes in ``scope``. ``names`` selects among the workers."""
    if not assume_yes and sys.stdin.isatty():
        with suppress(SageError):  # the command itself reports it
            for node, loss in _find_losses(call, scope, names).items():
                click.secho(f"{node}: {loss}", fg="yellow", err=True)
    confirm(question, assume_yes)


def confirm_roll(call: CliInvocation, assume_yes: bool, names: Sequence[str] = ()) -> None:
    """Ask as `confirm` does, but only if a roll of these workers, or of all, ends work or may do so."""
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


def _find_losses(call: CliInvocation, scope: Scope, names: Sequence[str]) -> dict[str, str]:
    from sage_cluster.context import ClusterContext
    from sage_cluster.steps.addresses import resolve_nodes_to_remove
    from sage_cluster.steps.losses import find_losses
    from sage_cluster.steps.worker_steps import WorkerSteps

    context = ClusterContext.of(call.config_manager)
    head, *workers = call.get_nodes()
    with closing(context):
        if scope == "addresses":
            nodes = [node.name for node in resolve_nodes_to_remove(context.config, ",".join(names))]
        elif scope == "unknown workers":
            nodes = [node.name for node in WorkerSteps(context).find_unknown_nodes()]
        else:
            nodes = {"cluster": [head, *workers], "head": [head], "workers": [*names] or workers}[scope]
        return find_losses(context, nodes)
