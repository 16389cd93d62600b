"""Print node health and the results of host checks as tables."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import click

from sage_cli import print_table
from sage_lab.topology import MIB

if TYPE_CHECKING:
    from sage_lab.doctor.finding import Finding
    from sage_lab.model import NodeHealth


def print_health(health: Sequence[NodeHealth]) -> None:
    """Print a table with one row per node."""
    headings = ("NODE", "STATE", "SSH", "CLUSTER LINK", "CLUSTER", "CONTROL", "MEMORY", "DISK")
    rows = [
        (
            node.name,
            _colour_status(node.state, is_ok=node.state == "running"),
            _colour_status("answers" if node.ssh else "silent", is_ok=node.ssh),
            _colour_status("plugged" if node.plugged else "unplugged", is_ok=node.plugged),
            node.cluster_address,
            node.control_address,
            _format_usage(node.memory_used, node.memory_limit),
            _format_usage(node.disk_used, node.disk_size),
        )
        for node in health
    ]
    print_table(headings, rows)


def print_findings(findings: Sequence[Finding], *, can_run_lab: bool) -> None:
    """Print the result of each host check, how to fix each failure, and whether this machine can run a lab."""
    current_group = ""
    for finding in findings:
        if finding.group != current_group:
            current_group = finding.group
            note = (
                "" if current_group == findings[0].group else f" (optional: a {findings[0].group} needs none of this)"
            )
            click.secho(current_group + note, bold=True)
        status_label = _colour_status("ok  " if finding.good else "FAIL", is_ok=finding.good)
        click.echo(f"  {status_label} {finding.check}: {finding.found}")
        if not finding.good:
            click.echo(f"       fix: {finding.fix}")
    click.echo(f"this machine {'can' if can_run_lab else 'cannot'} run a {findings[0].group}")


def _colour_status(text: str, *, is_ok: bool) -> str:
    return click.style(text, fg="green" if is_ok else "red")


def _format_usage(used_bytes: int, limit_bytes: int) -> str:
    return f"{used_bytes // MIB} of {limit_bytes // MIB} MiB"
