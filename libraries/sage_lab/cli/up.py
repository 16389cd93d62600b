"""The ``sage-lab up`` command."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from sage_cli import json_option, print_json, wants_json
from sage_lab.cli.options import name_option, topology_option
from sage_lab.provider_names import AUTO_VM_PROVIDER, PROVIDER_CLASS_PATHS, STATIC_PROVIDER

if TYPE_CHECKING:
    from sage_lab.lab import Lab


@click.command("up")
@click.option("--workers", type=click.IntRange(min=0), help="Number of workers.  [default: 2, or all in the inventory]")
@click.option("--spare", "spares", multiple=True, metavar="NAME", help="Add a node outside the cluster (repeatable).")
@topology_option
@click.option(
    "--provider",
    type=click.Choice([*PROVIDER_CLASS_PATHS, AUTO_VM_PROVIDER]),
    envvar="SAGE_LAB_PROVIDER",
    show_envvar=True,
    show_default="vagrant after 'vagrant up' in this directory, otherwise container for root and uml for other users",
    help="Kind of machine for the nodes. 'vm' picks the fastest full machines available.",
)
@click.option(
    "--inventory",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    envvar="SAGE_LAB_INVENTORY",
    show_envvar=True,
    help="YAML file that lists existing machines, for --provider static.",
)
@click.option(
    "--ray",
    envvar="SAGE_LAB_RAY",
    metavar="RELEASE",
    show_envvar=True,
    show_default="the installed release",
    help="Ray release for the nodes, such as 2.49.2; it is downloaded once.",
)
@click.option("--replace", is_flag=True, help="Replace a running lab that has different settings.")
@name_option
@json_option()
def up(
    workers: int | None,
    spares: tuple[str, ...],
    topology: str | None,
    provider: str | None,
    inventory: Path | None,
    ray: str | None,
    replace: bool,
    name: str | None,
) -> None:
    """Create the lab, or reuse an identical one that is up.

    Fails if a different lab of this name is up, unless --replace is given.

    \b
    Examples:
      sage-lab up
      sage-lab up --workers 3 --spare new-worker
      sage-lab up --topology resources/topologies/ten-workers.yaml
      sage-lab up --ray 2.49.2
      sage-lab up --provider static --inventory machines.yaml
    """
    from sage_lab.lab import Lab
    from sage_lab.providers.registry import get_default_provider
    from sage_lab.topology import Topology

    if topology is not None and (workers is not None or spares):
        raise click.UsageError("--topology already sets the number of workers and spares")
    default_worker_count = 0 if provider == STATIC_PROVIDER else 2
    requested_topology = (
        Topology.load(topology)
        if topology
        else Topology.of(default_worker_count if workers is None else workers, spares)
    )
    started_at = time.monotonic()
    lab = Lab.up(
        requested_topology.with_ray(ray),
        name,
        report=lambda text: click.echo(text, err=wants_json()),
        provider=provider or get_default_provider(name),
        inventory=inventory,
        replace=replace,
    )
    if wants_json():
        print_json(lab_to_json(lab))
    else:
        click.echo(f"lab {lab.name}: {len(lab.nodes)} nodes up in {time.monotonic() - started_at:.1f} s")
        click.echo(f"configuration: {lab.config_path}")


def lab_to_json(lab: Lab) -> dict[str, object]:
    """Return the lab's name, provider, file paths and nodes as a JSON-serializable dict."""
    return {
        "name": lab.name,
        "provider": lab.provider,
        "directory": str(lab.directory),
        "config": str(lab.config_path),
        "ssh_config": str(lab.ssh_config_path),
        "nodes": [
            {
                "name": node.name,
                "role": node.role,
                "control_address": node.control_address,
                "cluster_address": node.cluster_address,
            }
            for node in lab.nodes
        ],
    }
