"""Prints operation results and cluster status as text. Each table is followed by the full error messages."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING

import click

from sage_cli import print_table
from sage_cluster.model import (
    ClusterStatus,
    Incident,
    NodeState,
    NodeStatus,
    OperationResult,
    SupervisorView,
    WorkStatus,
)

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import SavedJobFiles

STATE_COLOURS = {
    NodeState.RUNNING: "green",
    NodeState.STOPPED: "bright_black",
    NodeState.UNREACHABLE: "red",
    NodeState.CUT_OFF: "red",
    NodeState.UNREGISTERED: "yellow",
    NodeState.HUNG: "red",
    NodeState.INCOMPLETE: "yellow",
}
MAX_ADVICE_LINES = 3


def format_outcome(*, success: bool, success_text: str = "ok") -> str:
    """Format a node's outcome: ``success_text`` in green on success, otherwise FAILED in red."""
    return click.style(success_text, fg="green") if success else click.style("FAILED", fg="red", bold=True)


def format_local_time(text: str) -> str:
    """Format an ISO timestamp in the local time zone, omitting today's date. Other text is returned unchanged."""
    try:
        timestamp = datetime.fromisoformat(text).astimezone()
    except ValueError:
        return text
    today = datetime.now().astimezone().date()
    return timestamp.strftime("%H:%M:%S %Z" if timestamp.date() == today else "%Y-%m-%d %H:%M:%S %Z")


def print_node_results(result: OperationResult) -> None:
    """Print a table with each node's outcome, phase and duration."""
    rows = [
        (
            node.name,
            format_outcome(success=node.success),
            "already running" if node.details.get("already_running") else node.phase,
            f"{node.elapsed:.1f} s",
        )
        for node in result.nodes
    ]
    print_table(("NODE", "RESULT", "PHASE", "TIME"), rows)


def print_result(result: OperationResult, print_nodes: Callable[[OperationResult], None] = print_node_results) -> None:
    """Print the node table, the full error messages and the overall outcome."""
    if result.nodes:
        print_nodes(result)
    advice_by_node = {node.name: advice for node in result.nodes if (advice := node.details.get("driver_advice"))}
    for advice in list(dict.fromkeys(advice_by_node.values()))[:MAX_ADVICE_LINES]:
        names = [name for name, text in advice_by_node.items() if text == advice]
        click.echo(advice if len(names) == len(result.nodes) else f"{', '.join(names)}: {advice}")
    _print_job_files({node.name: node.details.get("job_files", ()) for node in result.nodes})
    _print_warnings(result.warnings)
    if result.message:
        click.secho(result.message, fg="red")
    click.echo(f"{result.operation}: {'done' if result.success else 'FAILED'} in {result.elapsed:.1f} s")


def print_plan(result: OperationResult) -> None:
    """Print the result of a dry run.

    A table shows each node's planned steps, or FAILED. The planned commands are printed below the table.
    """
    rows = [
        (
            node.name,
            ", then ".join(node.details["steps"]) or "nothing" if node.success else format_outcome(success=False),
        )
        for node in result.nodes
    ]
    if rows:
        print_table(("NODE", "WOULD BE DONE"), rows)
    _print_warnings(result.warnings)
    if result.message:
        click.secho(result.message, fg="red")
    for node in result.nodes:
        if command := node.details.get("command"):
            click.echo(f"{node.name}: {shlex.join(command)}")
    click.echo(f"{result.operation}: a dry run, nothing was changed")


def print_status(status: ClusterStatus) -> None:
    """Print the cluster's status: its nodes, configured jobs and applications, incidents, warnings and problems."""
    print_nodes(status.nodes, status.supervisor)
    if status.deployed_release:
        deployed = f", deployed: {status.deployed_release}" * (status.deployed_release != status.running_release)
        click.echo(f"release: {status.running_release or 'none'}{deployed}")
    if supervisor := status.supervised_by:
        supervisor_kind = "service" if supervisor.is_service else "process"
        click.echo(
            f"supervisor: {supervisor_kind} {supervisor.pid} of {supervisor.user} on {supervisor.host}, "
            f"seen {supervisor.age:.0f} s ago"
        )
    if status.paused:
        click.secho(f"repairs are paused {status.paused}: sage-cluster resume", fg="yellow")
    if status.work:
        print_jobs_and_applications(status.work)
    if status.incidents:
        print_incidents(status.incidents)
    _print_job_files({node.name: node.job_files for node in status.nodes})
    for warning in status.warnings:
        click.secho(warning, fg="yellow")
    print_node_problems(status.nodes)
    for unknown_node in status.unknown_nodes:
        click.secho(f"{unknown_node}: Ray calls it ALIVE, but it is not in the configuration", fg="yellow")
        click.secho("  -> add it: sage-cluster scale add; or drain it: sage-cluster reconcile", fg="yellow")


def print_jobs_and_applications(statuses: Sequence[WorkStatus]) -> None:
    """Print a table of the configured applications and jobs, followed by their error messages."""
    rows = [
        (
            workload_status.name,
            workload_status.kind,
            click.style(workload_status.state, fg="green" if workload_status.is_well else "red"),
            " of ".join(map(str, filter(None, (workload_status.attempts, workload_status.max_attempts)))),
            workload_status.release,
        )
        for workload_status in statuses
    ]
    print_table(("WORK", "KIND", "STATE", "ATTEMPTS", "RELEASE"), rows)
    for workload_status in statuses:
        if workload_status.message:
            click.secho(f"{workload_status.kind} {workload_status.name}: {workload_status.message}", fg="red")
        elif workload_status.last_error:
            click.secho(
                f"{workload_status.kind} {workload_status.name}: last error: {workload_status.last_error}", fg="yellow"
            )


def _print_job_files(places_by_node: Mapping[str, Sequence[SavedJobFiles]]) -> None:
    for name, places in places_by_node.items():
        for place in places:
            size = f"{place['bytes'] / 1e6:,.1f} MB" if place["bytes"] >= 10**5 else f"{place['bytes']:,} bytes"
            bound = "" if place["is_complete"] else "at least "
            click.echo(f"{name}: files that jobs wrote are kept in {place['path']} ({bound}{size})")


def _print_warnings(warnings: Sequence[str]) -> None:
    for warning in warnings:
        click.secho(f"warning: {warning}", fg="yellow")


def _format_resources(resources: Mapping[str, float]) -> str:
    """Format a node's CPUs, GPUs and custom resources. Memory appears only in the JSON output."""
    hidden_prefixes = ("memory", "object_store_memory", "accelerator_type:")
    return ", ".join(f"{amount:g} {name}" for name, amount in resources.items() if not name.startswith(hidden_prefixes))


def print_nodes(nodes: Sequence[NodeStatus], supervisor_state_by_node: Mapping[str, SupervisorView]) -> None:
    """Print a table with each node's state, address and load.

    If the supervisor gives a reason for a node's state, the reason is printed below the table.
    """
    rows = [
        (
            node.name,
            node.role,
            click.style("damaged", fg="yellow")
            if node.damaged_parts and node.state is NodeState.RUNNING
            else click.style(node.state, fg=STATE_COLOURS[node.state]),
            node.ray_state or "-",
            supervisor_state_by_node[node.name]["state"] if node.name in supervisor_state_by_node else "-",
            node.address or "-",
            _format_resources(node.resources) or "-",
            str(len(node.processes)),
            "-" if node.load is None else f"{node.load:.2f}",
        )
        for node in nodes
    ]
    print_table(("NODE", "ROLE", "STATE", "RAY SAYS", "SUPERVISOR", "ADDRESS", "OFFERS", "PROCESSES", "LOAD"), rows)
    for node in nodes:
        if (supervisor_state := supervisor_state_by_node.get(node.name)) and supervisor_state["reason"]:
            click.secho(f"{node.name}: {supervisor_state['state']}: {supervisor_state['reason']}", fg="yellow")


def print_node_problems(nodes: Sequence[NodeStatus]) -> None:
    """Print the nodes' warnings and problems. A problem that several nodes share is printed once."""
    _print_warnings([warning for node in nodes for warning in node.warnings])
    nodes_by_problem: dict[tuple[str, ...], list[str]] = {}
    for node in nodes:
        if node.problem:
            nodes_by_problem.setdefault(tuple(node.problem.split(node.name)), []).append(node.name)
    for problem_parts, names in nodes_by_problem.items():
        click.secho(", ".join(names).join(problem_parts), fg="red")


def print_incidents(incidents: Mapping[str, Incident]) -> None:
    """Print each node's most recent incident, with its duration, its timestamps in local time and its cause."""
    rows = []
    for name, incident in incidents.items():
        repaired_column_text = format_local_time(incident.repaired)
        if incident.quarantined and not incident.over:
            repaired_column_text = "gave up" if incident.decided else "quarantined"
        elif incident.swings and not incident.over:
            repaired_column_text = f"flapping, {incident.swings} relapses"
        elif incident.over and not incident.repaired:
            repaired_column_text = f"over {format_local_time(incident.over)}"
        rows.append(
            (
                name,
                incident.reason.partition("\n")[0],
                format_local_time(incident.noticed),
                " ".join(filter(None, (format_local_time(incident.decided), incident.action))) or "-",
                repaired_column_text or "-",
                "-" if incident.seconds is None else f"{incident.seconds:.1f} s",
            )
        )
    print_table(("NODE", "LAST INCIDENT", "NOTICED", "DECIDED", "REPAIRED", "TOOK"), rows)
    for name, incident in incidents.items():
        click.echo(f"{name}: cause: {': '.join(filter(None, (incident.cause, incident.detail)))}")
        if incident.evidence:
            click.echo(f"  -> {incident.evidence}")
        if incident.repair_error and not incident.over:
            click.echo(f"{name}: its repair failed: {incident.repair_error.removeprefix(f'{name}: ')}")
