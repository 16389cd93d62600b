"""`sage-cluster supervise`, `supervisor`, `pause` and `resume`: control automatic repair."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from sage_cli.command import Group
from sage_cluster.cli.call import CliInvocation, run_operation, with_operation_options
from sage_cluster.cli.passphrases import ask_for_passphrases

if TYPE_CHECKING:
    from sage_cluster.model import OperationResult


@click.command()
@click.option("--service", is_flag=True, help="For an init system: keep running while the cluster is stopped.")
@click.option("--keys-on-stdin", is_flag=True, hidden=True, help="Read unlocked SSH keys from standard input.")
@click.pass_obj
def supervise(call: CliInvocation, service: bool, keys_on_stdin: bool) -> None:
    """Run the supervisor in the foreground: monitor the nodes and repair failed ones.

    `sage-cluster start` runs a supervisor in the background, unless recovery.enabled is false.
    """
    import json

    from sage_cluster.ssh import key_file
    from sage_cluster.supervision.main import run_supervisor
    from sage_cluster.supervisor_process import SupervisorProcess

    if keys_on_stdin:
        key_file.decrypted_keys_by_path.update(json.load(sys.stdin))
    else:
        ask_for_passphrases(call)
    run_supervisor(SupervisorProcess(call.config_manager.path), is_service=service)


@click.group(cls=Group)
def supervisor() -> None:
    """Install or remove the supervisor as a systemd service.

    The service survives logouts and reboots.
    """


@supervisor.command()
@click.option(
    "--on",
    "place",
    type=click.Choice(["here", "head"]),
    default="here",
    show_default=True,
    help="Where the service runs: on this machine or on the head.",
)
@with_operation_options
def install(call: CliInvocation, place: str) -> None:
    """Install or upgrade the service.

    On the head, the service gets its own SSH key; yours is never copied.
    """
    run_operation(
        call, lambda manager: manager.install_supervisor(on_head=place == "head", wait=call.wait), _print_install_result
    )


@supervisor.command()
@with_operation_options
def uninstall(call: CliInvocation) -> None:
    """Remove the service from this machine and the head, and revoke its key. The cluster keeps running."""
    run_operation(call, lambda manager: manager.uninstall_supervisor(wait=call.wait))


@click.command()
@with_operation_options
def pause(call: CliInvocation) -> None:
    """Pause automatic repairs by all supervisors, for maintenance."""
    run_operation(call, lambda manager: manager.pause_cluster(wait=call.wait))


@click.command()
@with_operation_options
def resume(call: CliInvocation) -> None:
    """Resume automatic repairs after a pause."""
    run_operation(call, lambda manager: manager.resume_cluster(wait=call.wait))


def _print_install_result(result: OperationResult) -> None:
    from sage_cluster.cli.console import print_result

    print_result(result)
    for node in result.nodes:
        if log := node.details.get("log"):
            click.echo(f"its log, on {node.name}: {log}")
