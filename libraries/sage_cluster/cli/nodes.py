"""`sage-cluster head ...` and `sage-cluster worker ...`: commands for individual nodes."""

from __future__ import annotations

import click

from sage_cli import json_option
from sage_cli.command import Group
from sage_cluster.cli.call import (
    CliInvocation,
    no_check_option,
    print_json_or_text,
    print_nodes_and_exit,
    run_operation,
    with_operation_options,
    yes_option,
)
from sage_cluster.cli.questions import confirm_roll, confirm_stop


@click.group(cls=Group)
def head() -> None:
    """Start, stop, inspect or move the head."""


@head.command("start")
@with_operation_options
def head_start(call: CliInvocation) -> None:
    """Start the head if it is not running.

    Also starts the supervisor, unless recovery.enabled is false.
    """
    run_operation(call, lambda manager: manager.supervised(manager.head.start(wait=call.wait)))


@head.command("stop")
@click.option("--force", "-f", is_flag=True, help="Kill the processes immediately (SIGKILL).")
@yes_option
@with_operation_options
def head_stop(call: CliInvocation, force: bool, yes: bool) -> None:
    """Stop the head."""
    confirm_stop(call, "Stop the head, and end the cluster's jobs?", yes, "head")
    run_operation(call, lambda manager: manager.head.stop(force=force, wait=call.wait))


@head.command("restart")
@no_check_option
@yes_option
@with_operation_options
def head_restart(call: CliInvocation, no_check: bool, yes: bool) -> None:
    """Restart the head; the workers have to join the new session."""
    confirm_stop(call, "Restart the head, and end the cluster's jobs?", yes, "head")
    run_operation(call, lambda manager: manager.head.restart(wait=call.wait, check=not no_check))


@head.command("move")
@click.argument("address", metavar="HOST[:PORT]")
@no_check_option
@yes_option
@with_operation_options
def head_move(call: CliInvocation, address: str, no_check: bool, yes: bool) -> None:
    """Move the head to another machine.

    The workers rejoin and the declared work is restored. The old head is stopped now or, if it is unreachable, by the
    supervisor when it comes back.
    """
    confirm_stop(call, f"Move the head to {address}, and end the cluster's jobs?", yes, "head")
    run_operation(call, lambda manager: manager.move_head(address, wait=call.wait, check=not no_check))


@head.command("status")
@json_option()
@click.pass_obj
def head_status(call: CliInvocation) -> None:
    """Show the state of the head."""
    print_nodes_and_exit(call, lambda manager: [manager.head.status()], ["head"])


@click.group(cls=Group)
def worker() -> None:
    """List, start, stop or inspect workers."""


@worker.command("list")
@json_option()
@click.pass_obj
def worker_list(call: CliInvocation) -> None:
    """List the configured workers."""
    names = list(call.get_nodes())[1:]
    print_json_or_text(names, lambda: click.echo("\n".join(names)))


@worker.command("start")
@click.argument("names", nargs=-1)
@with_operation_options
def worker_start(call: CliInvocation, names: tuple[str, ...]) -> None:
    """Start all workers, or those named.

    Also starts the supervisor, unless recovery.enabled is false.
    """
    run_operation(
        call, lambda manager: manager.supervised(manager.workers.start_workers(names=names or None, wait=call.wait))
    )


@worker.command("stop")
@click.argument("names", nargs=-1)
@click.option("--force", "-f", is_flag=True, help="Kill the processes immediately (SIGKILL).")
@click.option("--drain", is_flag=True, help="Let running work finish first, for up to cluster.drain_timeout.")
@yes_option
@with_operation_options
def worker_stop(call: CliInvocation, names: tuple[str, ...], force: bool, drain: bool, yes: bool) -> None:
    """Stop all workers, or those named. They keep their settings, and stay down until `worker start`."""
    if force and drain:
        raise click.UsageError("--force ends the work that --drain would wait for: leave out one of them.")
    confirm_stop(call, f"Stop {', '.join(names) or 'all workers'}, and end what runs there?", yes, "workers", names)
    run_operation(
        call, lambda manager: manager.workers.stop_workers(force, names=names or None, wait=call.wait, drain=drain)
    )


@worker.command("restart")
@click.argument("names", nargs=-1)
@click.option("--rolling", is_flag=True, help="Drain and restart one worker at a time, and wait for Serve's replicas.")
@no_check_option
@yes_option
@with_operation_options
def worker_restart(call: CliInvocation, names: tuple[str, ...], rolling: bool, no_check: bool, yes: bool) -> None:
    """Restart all workers, or those named."""
    if rolling:
        confirm_roll(call, yes, names)
    else:
        confirm_stop(
            call, f"Restart {', '.join(names) or 'all workers'}, and end what runs there?", yes, "workers", names
        )
    run_operation(
        call,
        lambda manager: manager.workers.restart_workers(
            names=names or None, wait=call.wait, rolling=rolling, check=not no_check
        ),
    )


@worker.command("status")
@json_option()
@click.pass_obj
def worker_status(call: CliInvocation) -> None:
    """Show the state of every worker."""
    print_nodes_and_exit(call, lambda manager: manager.workers.status_workers())
