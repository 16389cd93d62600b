"""Shared command-line options and shell completion functions."""

from __future__ import annotations

import contextlib

import click
from click.shell_completion import CompletionItem

from sage_cli.named_file import PathOrDataFileName
from sage_lab.errors import LabError


def _reject_empty_name(_context: click.Context, _option: click.Parameter, name: str | None) -> str | None:
    """Reject an empty name, so that `--name "$LAB"` with LAB unset does not select the default lab."""
    if name is not None and not name.strip():
        raise click.BadParameter("it is empty; name a lab, or leave --name out")
    return name


def complete_lab_names(_context: click.Context, _parameter: click.Parameter, prefix: str) -> list[CompletionItem]:
    """Return shell completions for lab names."""
    from sage_lab.state import names

    return _filter_completions(prefix, names())


def complete_node_names(context: click.Context, _parameter: click.Parameter, prefix: str) -> list[CompletionItem]:
    """Return shell completions for node names, or an empty list if the lab is not up."""
    from sage_lab.lab import Lab

    with contextlib.suppress(LabError):
        return _filter_completions(prefix, [node.name for node in Lab.attach(context.params.get("name")).nodes])
    return []


def complete_fault_names(_context: click.Context, _parameter: click.Parameter, prefix: str) -> list[CompletionItem]:
    """Return shell completions for fault names."""
    from sage_lab.faults import catalogue

    return _filter_completions(prefix, [kind.name for kind in catalogue()])


def _filter_completions(prefix: str, names: list[str]) -> list[CompletionItem]:
    return [CompletionItem(name) for name in names if name.startswith(prefix)]


name_option = click.option(
    *("--name", "name"),
    callback=_reject_empty_name,
    shell_complete=complete_lab_names,
    help="Name of the lab.  [default: $SAGE_LAB, the Vagrant lab of this directory, or one per Python environment]",
)


topology_option = click.option(
    "--topology",
    type=PathOrDataFileName("resources/topologies", ".yaml"),
    help="Topology that defines the nodes: a YAML file, or the name of one in resources/topologies.",
)
