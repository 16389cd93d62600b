"""The entry point of `sage-cluster`, and the commands that act on the whole cluster, such as `start` and `stop`."""

from __future__ import annotations

import os
import resource
import sys
from pathlib import Path
from typing import ClassVar

import click

from sage_cli import CommandLine, json_option, log_options, print_json, quiet_option, wants_json
from sage_cli.sudo import hand_back_own_files_at_exit
from sage_cluster.cli.access import dashboard
from sage_cluster.cli.call import (
    WAIT_OPTION_KWARGS,
    CliInvocation,
    no_check_option,
    query_cluster,
    run_operation,
    with_operation_options,
    yes_option,
)
from sage_cluster.cli.config import config as config_group
from sage_cluster.cli.deploy import deploy
from sage_cluster.cli.jobs import job
from sage_cluster.cli.login import ssh
from sage_cluster.cli.logs import logs
from sage_cluster.cli.nodes import head, worker
from sage_cluster.cli.questions import confirm_roll, confirm_stop
from sage_cluster.cli.sage_names import register_sage_names
from sage_cluster.cli.setup_ssh import setup_ssh
from sage_cluster.cli.status import status, wait
from sage_cluster.cli.submit import submit
from sage_cluster.cli.supervision import pause, resume, supervise, supervisor
from sage_cluster.errors import SageError
from sage_cluster.ssh.option_memory import remember_ssh_options

DESIRED_OPEN_FILE_LIMIT = 65536
"""The open-file limit to request.

Each SSH connection uses a file descriptor, and the default limit of 1,024 is too low to restart 500 workers.
"""
dry_run_option = click.option("--dry-run", is_flag=True, help="Show the planned steps per node without running them.")
HELP_SECTIONS = {
    "Setup": ("config", "setup-ssh", "completion"),
    "Lifecycle": ("start", "stop", "restart", "scale", "reconcile", "head", "worker"),
    "Application": ("deploy", "submit", "job"),
    "Inspection": ("status", "wait", "info", "logs", "journal", "dashboard", "ssh"),
    "Supervision": ("supervisor", "supervise", "pause", "resume"),
}


class ClusterCommandLine(CommandLine):
    """The top-level command group of `sage-cluster`."""

    failures: ClassVar[tuple[type[Exception], ...]] = (SageError, ValueError, OSError)


@click.group("sage-cluster", cls=ClusterCommandLine, sections=HELP_SECTIONS)
@click.option(
    "--config",
    type=click.Path(path_type=Path),
    help="Configuration file.  [default: $SAGE_CONFIG, ~/.sage/config.yaml or ~/.sage/cluster.yaml]",
)
@json_option(hidden=True)
@quiet_option()
@log_options("sage_cluster", "paramiko")
@click.option("--wait", **WAIT_OPTION_KWARGS, default=0.0)
@click.pass_context
def main(ctx: click.Context, config: Path | None, wait: float) -> None:
    """Start, stop, inspect and scale a Ray cluster: one head, many workers, over SSH.

    \b
    Examples:
      sage-cluster config init            create a configuration file
      sage-cluster start                  start the head and all workers
      sage-cluster status                 show the state of every node
      sage-cluster scale add node7:22     add a worker
      sage-cluster status --json | jq .active_workers
    """
    import logging
    import warnings

    # Stop paramiko from importing invoke. It needs that library only for `Match exec` in ~/.ssh/config, and this
    # program reads that file with `ssh -G` instead.
    sys.modules.setdefault("invoke", None)  # type: ignore[arg-type]
    _increase_open_file_limit()
    if config_path := config or os.environ.get("SAGE_CONFIG"):
        hand_back_own_files_at_exit(Path(config_path).parent)  # the cluster's state files are beside it
    ctx.obj = CliInvocation(config, wait)
    if ctx.invoked_subcommand != "supervise":  # a supervisor has to notice an edited ~/.ssh/config
        ctx.with_resource(remember_ssh_options())
    warnings.formatwarning = lambda message, *_: f"warning: {message}\n"
    warning_handler = logging.StreamHandler()
    warning_handler.setLevel(logging.WARNING)
    logging.basicConfig(format="%(levelname)s: %(message)s", handlers=[warning_handler])


@main.command()
@dry_run_option
@with_operation_options
def start(call: CliInvocation, dry_run: bool) -> None:
    """Start the head and all workers.

    Workers start in parallel. Nodes that are already running are left alone.
    """
    run_operation(call, lambda manager: manager.start_cluster(wait=call.wait, dry_run=dry_run))


@main.command()
@click.option("--force", "-f", is_flag=True, help="Kill the processes immediately (SIGKILL).")
@yes_option
@dry_run_option
@with_operation_options
def stop(call: CliInvocation, force: bool, yes: bool, dry_run: bool) -> None:
    """Stop all workers, then the head, and verify that no process is left."""
    confirm_stop(call, "Stop the cluster, and end its jobs?", yes or dry_run, "cluster")
    run_operation(call, lambda manager: manager.stop_cluster(force=force, wait=call.wait, dry_run=dry_run))


@main.command()
@click.option(
    "--rolling", is_flag=True, help="Drain and restart the workers one at a time, and wait for Serve's replicas."
)
@click.option("--auth", is_flag=True, help="Turn token authentication back on (removes cluster.auth: false).")
@no_check_option
@yes_option
@dry_run_option
@with_operation_options
def restart(call: CliInvocation, rolling: bool, auth: bool, no_check: bool, yes: bool, dry_run: bool) -> None:
    """Stop the cluster, then start it again."""
    if auth and (rolling or dry_run):
        raise click.UsageError("--auth restarts the head and changes the file: leave out --rolling and --dry-run.")
    if rolling:
        confirm_roll(call, yes or dry_run)
    else:
        confirm_stop(call, "Restart the cluster, and end its jobs?", yes or dry_run, "cluster")
    run_operation(
        call,
        lambda manager: manager.restart_cluster(
            wait=call.wait, rolling=rolling, dry_run=dry_run, auth=auth, check=not no_check
        ),
    )


@main.command()
@click.option("--from-file", is_flag=True, help="Also undo other operators' changes that this file lacks.")
@yes_option
@dry_run_option
@with_operation_options
def reconcile(call: CliInvocation, from_file: bool, yes: bool, dry_run: bool) -> None:
    """Make the cluster match the configuration.

    Starts the configured nodes that are not running, and drains workers that are not configured. Running nodes keep the
    settings they were started with; `restart --rolling` applies new settings to the workers.
    """
    confirm_stop(
        call, "Take workers out of the cluster that the configuration does not name?", yes or dry_run, "unknown workers"
    )
    run_operation(call, lambda manager: manager.reconcile_cluster(wait=call.wait, dry_run=dry_run, from_file=from_file))


@main.command()
@click.argument("action", type=click.Choice(["add", "remove"]))
@click.argument("addresses", nargs=-1, required=True, metavar="HOST[:PORT]...")
@yes_option
@dry_run_option
@with_operation_options
def scale(call: CliInvocation, action: str, addresses: tuple[str, ...], yes: bool, dry_run: bool) -> None:
    """Add workers to a running cluster, or drain and remove them.

    Several workers are added or removed in parallel.

    \b
    Examples:
      sage-cluster scale add node7
      sage-cluster scale add node8 node9 node10
      sage-cluster scale remove node7:2222
    """
    confirm_stop(
        call,
        f"Take {', '.join(addresses)} out of the cluster?",
        yes or action == "add" or dry_run,
        "addresses",
        addresses,
    )
    run_operation(
        call, lambda manager: manager.scale_cluster(action, ",".join(addresses), wait=call.wait, dry_run=dry_run)
    )


@main.command()
@json_option()
@click.pass_obj
def info(call: CliInvocation) -> None:
    """Show the configuration path, addresses, dashboard URL, session and versions."""
    cluster_info = query_cluster(call, lambda manager: manager.cluster_info())
    if wants_json():
        print_json(cluster_info)
        return
    for key, value in cluster_info.items():
        click.echo(f"{key:16} {', '.join(value) or '-' if isinstance(value, list) else value}")


@main.command()
@click.option("--last", type=click.IntRange(min=0), default=20, show_default=True, help="Number of events to show.")
@json_option()
@click.pass_obj
def journal(call: CliInvocation, last: int) -> None:
    """Show the history of operations and repairs, oldest first."""
    from sage_cluster.cli.console import format_local_time
    from sage_cluster.operations.journal import Journal

    events = Journal(call.config_manager.path).last(last)
    if wants_json():
        print_json(events)
        return
    for event in events:
        outcome_label = {True: "ok", False: "FAILED", None: ""}[event.get("success")]
        keys = ("operation", "node", "job", "state", "action", "part", "reason", "error", "cause", "detail", "evidence")
        details = (str(event.get(key, "")) for key in keys)
        click.echo("  ".join(filter(None, (format_local_time(event["time"]), event["event"], *details, outcome_label))))
    if not events:
        click.echo("the journal of this cluster is empty", err=True)


def _increase_open_file_limit() -> None:
    """Increase this process's soft limit on open files, within the hard limit.

    A supervisor that is started later inherits the new limit.
    """
    soft_limit, hard_limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    new_limit = (
        DESIRED_OPEN_FILE_LIMIT if hard_limit == resource.RLIM_INFINITY else min(DESIRED_OPEN_FILE_LIMIT, hard_limit)
    )
    if soft_limit != resource.RLIM_INFINITY and soft_limit < new_limit:
        resource.setrlimit(resource.RLIMIT_NOFILE, (new_limit, hard_limit))


for command in (
    *(config_group, dashboard, deploy, head, job, logs, pause, resume, setup_ssh),
    *(ssh, status, submit, supervise, supervisor, wait, worker),
):
    main.add_command(command)
register_sage_names(main)
