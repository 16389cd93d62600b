"""`sage-cluster status` and `wait`: show the nodes' states, or wait until a node reaches a given state."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import NoReturn

import click

from sage_cli import json_option, print_json, wants_json
from sage_cluster.cli.call import CliInvocation, SecondsParamType, complete_node_name, query_cluster
from sage_cluster.model import ClusterStatus, NodeState

WATCH_INTERVAL_SECONDS = 2.0


@click.command()
@click.option("--watch", "-w", is_flag=True, help=f"Refresh every {WATCH_INTERVAL_SECONDS:g} s, until Ctrl-C.")
@json_option()
@click.pass_obj
def status(call: CliInvocation, watch: bool) -> None:
    """Show the state of every node.

    Exits with 1 unless all nodes and all declared work are running.
    """
    cluster_status = query_cluster(
        call, lambda manager: _watch_status(manager.status_cluster) if watch else manager.status_cluster()
    )
    _print_status_as_text_or_json(cluster_status)
    sys.exit(0 if cluster_status.healthy and all(work_status.is_well for work_status in cluster_status.work) else 1)


@click.command("wait")
@click.argument("node", shell_complete=complete_node_name)
@click.argument("state", type=click.Choice([state.value for state in NodeState]), metavar="STATE")
@click.option(
    "--within", type=SecondsParamType(), default=60.0, show_default=True, metavar="SECONDS", help="Timeout in seconds."
)
@click.pass_obj
def wait(call: CliInvocation, node: str, state: str, within: float) -> None:
    """Wait until a node reaches a state.

    Exits with 1 on timeout.

    \b
    Examples:
      sage-cluster wait worker-1 running
      sage-cluster wait worker-1 stopped --within 10
    """
    from sage_cluster.waiting import wait_until

    node = call.get_node(node).name
    observed_states: list[str] = []

    def has_reached_state(get_status: Callable[[], ClusterStatus]) -> bool:
        observed_states.append(get_status().node(node).state.value)
        return observed_states[-1] == state

    started_at = time.monotonic()
    was_state_reached = query_cluster(
        call,
        lambda manager: wait_until(lambda: has_reached_state(manager.status_cluster), within, interval_seconds=0.5),
    )
    click.echo(f"{node} is {observed_states[-1]} after {time.monotonic() - started_at:.1f} s")
    sys.exit(0 if was_state_reached else 1)


def _watch_status(fetch_status: Callable[[], ClusterStatus]) -> NoReturn:
    while True:
        cluster_status = fetch_status()
        click.clear()
        _print_status_as_text_or_json(cluster_status)
        time.sleep(WATCH_INTERVAL_SECONDS)


def _print_status_as_text_or_json(cluster_status: ClusterStatus) -> None:
    from sage_cluster.cli.console import print_status

    if wants_json():
        print_json(cluster_status.to_dict())
    else:
        print_status(cluster_status)
