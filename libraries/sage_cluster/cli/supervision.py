"""`sage-cluster supervise`, `supervisor`, `pause` and `resume`: who repairs the cluster, and when."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

import click

from sage_cli.command import Group
from sage_cluster.cli.call import Call, operate, operation
from sage_cluster.cli.passphrases import ask_for_passphrases

if TYPE_CHECKING:
    from sage_cluster.model import OperationResult


@click.command()
@click.option("--service", is_flag=True, help="For an init system: keep running while the cluster is stopped.")
@click.option("--keys-on-stdin", is_flag=True, hidden=True)
@click.pass_obj
def supervise(call: Call, service: bool, keys_on_stdin: bool) -> None:
    """Watch the started nodes and bring failed ones back, in this process, until it is stopped.

    "start" begins one in the background, unless recovery.enabled is false.
    """
    import json

    from sage_cluster.ssh import key_file
    from sage_cluster.supervision.process import SupervisorProcess

    if keys_on_stdin:
        key_file.opened.update(json.load(sys.stdin))
    else:
        ask_for_passphrases(call)
    SupervisorProcess(call.config.path).run(is_service=service)


@click.group(cls=Group)
def supervisor() -> None:
    """Run the supervisor as a systemd service, which survives logouts and reboots."""


@supervisor.command()
@click.option(
    "--on",
    "place",
    type=click.Choice(["here", "head"]),
    default="here",
    show_default=True,
    help="The machine to run on.",
)
@operation
def install(call: Call, place: str) -> None:
    """Install or upgrade the service. On the head it gets an SSH key of its own; yours is never copied."""
    operate(call, lambda manager: manager.install_supervisor(on_head=place == "head", wait=call.wait), _print_installed)


@supervisor.command()
@operation
def uninstall(call: Call) -> None:
    """Remove the service from this machine and the head, and revoke its key. The cluster keeps running."""
    operate(call, lambda manager: manager.uninstall_supervisor(wait=call.wait))


@click.command()
@operation
def pause(call: Call) -> None:
    """Hold the repairs of every supervisor, for maintenance."""
    operate(call, lambda manager: manager.pause_cluster(wait=call.wait))


@click.command()
@operation
def resume(call: Call) -> None:
    """Let supervisors repair again after a pause."""
    operate(call, lambda manager: manager.resume_cluster(wait=call.wait))


def _print_installed(result: OperationResult) -> None:
    from sage_cluster.cli.console import print_result

    print_result(result)
    for node in result.nodes:
        if log := node.details.get("log"):
            click.echo(f"its log, on {node.name}: {log}")
