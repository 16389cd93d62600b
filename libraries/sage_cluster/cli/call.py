"""Shared options and helpers that commands use to run a cluster operation and print its result."""

from __future__ import annotations

import math
import sys
from collections.abc import Callable, Collection
from contextlib import closing, suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click
from click.shell_completion import CompletionItem

from sage_cli import json_option, print_json, quiet_option, wants_json, wants_quiet
from sage_cli.command import INTERRUPTED_EXIT_STATUS
from sage_cluster.cli.passphrases import ask_for_passphrases
from sage_cluster.errors import NodeError, SageError

if TYPE_CHECKING:
    from sage_cluster.cluster_manager import ClusterManager
    from sage_cluster.config_manager import ConfigManager
    from sage_cluster.model import NodeStatus, OperationResult
    from sage_cluster.nodes.spec import RayNode

QueryResultT = TypeVar("QueryResultT")


@dataclass(frozen=True)
class CliInvocation:
    """The global options of one `sage-cluster` invocation.

    ``path`` is the configuration file. ``wait`` is the number of seconds to wait if another operation is running.
    """

    path: Path | None
    wait: float

    @property
    def config_manager(self) -> ConfigManager:
        from sage_cluster.config_manager import ConfigManager

        return ConfigManager(self.path)

    def get_nodes(self) -> dict[str, RayNode]:
        """Return the head and all workers, keyed by name. This includes workers that other operators added."""
        from sage_cluster.coordination.shared_config import SharedConfig
        from sage_cluster.nodes.spec import get_head_node, get_worker_nodes

        config = SharedConfig(self.config_manager).load()
        return {node.name: node for node in (get_head_node(config), *get_worker_nodes(config))}

    def get_node(self, name: str) -> RayNode:
        """Return the node with the given name. The name "head" always refers to the head node.

        Raises NodeError if there is no such node. The error lists the valid names.
        """
        nodes = self.get_nodes()
        if name == "head":
            return next(iter(nodes.values()))
        if name not in nodes:  # another operator may have added the node
            query_cluster(self, lambda manager: manager.operations.coordination.fetch_shared_config())
            nodes = self.get_nodes()
        if name not in nodes:
            raise NodeError(f"there is no node {name} in this cluster", fix=f"the nodes are: {', '.join(nodes)}")
        return nodes[name]

    def create_manager(
        self, report_progress: Callable[[str, str], None] | None = None, *, only: Collection[str] = ()
    ) -> ClusterManager:
        """Create the cluster manager. In a terminal, first prompt for the passphrases of SSH keys.

        ``only`` names the nodes that the command uses, if it does not use all. The head is "head".
        """
        from sage_cluster.cluster_manager import ClusterManager

        ask_for_passphrases(self, only)
        return (
            ClusterManager(self.config_manager, report=report_progress)
            if report_progress
            else ClusterManager(self.config_manager)
        )


class SecondsParamType(click.ParamType):  # type: ignore[type-arg]  # it is not generic in click 8.3
    """A non-negative number of seconds. Rejects "nan" and "inf", which `float` would accept."""

    name = "seconds"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> float:  # noqa: ANN401
        """Convert a command-line value to seconds. Raises BadParameter if the value is invalid."""
        try:
            seconds = float(value)
        except ValueError:
            seconds = math.nan
        if not math.isfinite(seconds) or seconds < 0:
            self.fail(f"{value!r} is not a number of seconds, 0 or more.", param, ctx)
        return seconds


WAIT_OPTION_KWARGS: dict[str, Any] = {
    "type": SecondsParamType(),
    "metavar": "SECONDS",
    "help": "How long to wait if the cluster is busy.",
}
"""Keyword arguments for the click option `--wait`, which is accepted both before and after a subcommand."""


yes_option = click.option("--yes", "-y", is_flag=True, help="Do not ask for confirmation.")
no_check_option = click.option("--no-check", is_flag=True, help="Go ahead even if nodes could not start again.")


def confirm(question: str, assume_yes: bool) -> None:
    """Ask for confirmation of a destructive action. Without a terminal, continue without asking."""
    if not assume_yes and sys.stdin.isatty():
        click.confirm(question, abort=True)


def complete_node_name(context: click.Context, _parameter: click.Parameter, prefix: str) -> list[CompletionItem]:
    """Complete a node name for the shell. Returns no suggestions if the configuration cannot be loaded."""
    with suppress(SageError):
        call = CliInvocation(context.find_root().params.get("config"), 0.0)
        return [CompletionItem(name) for name in call.get_nodes() if name.startswith(prefix)]
    return []


def _store_wait_seconds(context: click.Context, _parameter: click.Parameter, seconds: float | None) -> None:
    if seconds is not None:
        context.obj = replace(context.obj, wait=seconds)


def with_operation_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options ``--wait``, ``--quiet`` and ``--json`` to a click command.

    Use this decorator on commands that change the cluster. The command's first argument is a `CliInvocation`, which
    holds the global options, such as ``--config``.
    """
    add_wait_option = click.option("--wait", **WAIT_OPTION_KWARGS, expose_value=False, callback=_store_wait_seconds)
    return add_wait_option(quiet_option()(json_option()(click.pass_obj(command))))


def query_cluster(
    call: CliInvocation, query: Callable[[ClusterManager], QueryResultT], only: Collection[str] = ()
) -> QueryResultT:
    """Call a read-only function with a new cluster manager, and return its result.

    The manager's SSH connections are closed afterwards.
    """
    with closing(call.create_manager(only=only)) as manager:
        return query(manager)


def run_operation(
    call: CliInvocation,
    action: Callable[[ClusterManager], OperationResult],
    result_printer: Callable[[OperationResult], None] | None = None,
) -> None:
    """Run an operation with live progress, show its result, and exit with 0 on success or 1 on failure.

    Ctrl-C prints the phase that each node has reached. Steps that have already begun on a node run to completion.
    """
    from rich.console import Console

    from sage_cluster.cli.console import print_plan, print_result
    from sage_cluster.cli.progress import ProgressDisplay

    result = None
    with ProgressDisplay(Console(stderr=wants_json(), quiet=wants_quiet())) as progress:
        manager = call.create_manager(progress)
        with suppress(KeyboardInterrupt), closing(manager):
            result = action(manager)
    if result is None:
        phases = progress.phase_by_node
        summary = "; ".join(f"{node}: {phase}" for node, phase in phases.items()) or "no node was touched"
        click.echo(f"interrupted. {summary}", err=True)
        if phases.keys() - {"cluster"}:  # "cluster" only waits for another operation and touches no node
            click.echo("Steps already begun on a node run to completion: see 'sage-cluster status'", err=True)
            click.echo("Repeat the command to complete the operation.", err=True)
        sys.exit(INTERRUPTED_EXIT_STATUS)
    if wants_json():
        print_json(result.to_dict())
    elif not (wants_quiet() and result.success):
        (result_printer or (print_plan if result.dry_run else print_result))(result)
    sys.exit(0 if result.success else 1)


def print_json_or_text(value: object, print_text: Callable[[], None]) -> None:
    """Print the value as JSON if ``--json`` was given; otherwise call ``print_text`` to print it as text."""
    if wants_json():
        print_json(value)
    else:
        print_text()


def print_nodes_and_exit(
    call: CliInvocation, query: Callable[[ClusterManager], list[NodeStatus]], only: Collection[str] = ()
) -> None:
    """Print the status of nodes, then exit: with 0 if all of them are running, otherwise with 1."""
    from sage_cluster.cli.console import print_node_problems, print_nodes

    nodes, supervisor_state_by_node = query_cluster(
        call, lambda manager: (query(manager), manager.supervision.states()), only
    )
    if wants_json():
        print_json([asdict(node) for node in nodes])
    else:
        print_nodes(nodes, supervisor_state_by_node)
        print_node_problems(nodes)
    sys.exit(0 if all(node.state == "running" for node in nodes) else 1)
