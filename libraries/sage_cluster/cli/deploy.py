"""`sage-cluster deploy`: deploy a project and its dependencies to every node, or roll back."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import click

from sage_cli import print_table
from sage_cluster.cli.call import CliInvocation, complete_node_name, run_operation, with_operation_options

if TYPE_CHECKING:
    from sage_cluster.cluster_manager import ClusterManager
    from sage_cluster.model import OperationResult


@click.command()
@click.option(
    "--project", type=click.Path(path_type=Path), help="Project directory or wheel.  [default: deploy.project]"
)
@click.option("--dry-run", is_flag=True, help="Show what would be sent without changing the nodes.")
@click.option("--rollback", is_flag=True, help="Switch back to the previous release.")
@click.argument("nodes", nargs=-1, metavar="[NODE]...", shell_complete=complete_node_name)
@with_operation_options
def deploy(call: CliInvocation, project: Path | None, dry_run: bool, rollback: bool, nodes: tuple[str, ...]) -> None:
    """Deploy a project and its dependencies to all nodes, or to those named.

    Only missing files are sent. A node switches to the new release once the project works there; a node that fails
    keeps its current release. A running cluster uses the new release after `sage-cluster restart`.

    \b
    Examples:
      sage-cluster deploy --project ~/my-project --dry-run
      sage-cluster deploy worker-1
      sage-cluster deploy --rollback
    """
    if rollback and (project or dry_run):
        raise click.UsageError("--rollback cannot be combined with --project or --dry-run")

    names = [call.get_node(name).name for name in nodes] or None

    def deploy_or_roll_back(manager: ClusterManager) -> OperationResult:
        if rollback:
            return manager.deployment.rollback(names=names, wait=call.wait)
        return manager.deployment.deploy(names=names, project=project, dry_run=dry_run, wait=call.wait)

    run_operation(call, deploy_or_roll_back, result_printer=print_deployment)


def print_deployment(result: OperationResult) -> None:
    """Print a deployment's result, the files omitted from the package, and the nodes that need a restart."""
    from sage_cluster.cli.console import print_result

    print_result(result, print_releases)
    for omission_summary in next((node.details["left_out"] for node in result.nodes if "left_out" in node.details), ()):
        click.secho(f"not in the package: {omission_summary}", fg="yellow")
    nodes_to_restart = [node.name for node in result.nodes if node.details.get("restart_needed")]
    if nodes_to_restart:
        click.secho(f"Ray on {', '.join(nodes_to_restart)} uses the release after: sage-cluster restart", fg="yellow")


def print_releases(result: OperationResult) -> None:
    """Print a table with each node's outcome, release, files and bytes sent, and duration.

    The SKIPPED column counts the files that the node already had.
    """
    from sage_cluster.cli.console import format_outcome

    rows = [
        (
            node.name,
            format_outcome(success=node.success, success_text="unchanged" if node.details.get("unchanged") else "ok"),
            node.details.get("release") or "-",
            *(
                f"{node.details[key]:,}" if key in node.details else "-"
                for key in ("files_sent", "bytes_sent", "files_skipped")
            ),
            f"{node.elapsed:.1f} s",
        )
        for node in result.nodes
    ]
    print_table(("NODE", "RESULT", "RELEASE", "SENT", "BYTES", "SKIPPED", "TIME"), rows)
