"""The command ``sage-lab up``, and the description of a lab."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING

import click

from sage_cli import json_option, print_json, wants_json
from sage_lab.cli.options import name_option, topology_option
from sage_lab.provider_names import FULL_MACHINES, PROVIDERS, STATIC

if TYPE_CHECKING:
    from sage_lab.lab import Lab


@click.command("up")
@click.option("--workers", type=click.IntRange(min=0), help="How many workers; 2, or all of an inventory.")
@click.option("--spare", "spares", multiple=True, metavar="NAME", help="A node outside of the cluster.")
@topology_option
@click.option(
    "--provider",
    type=click.Choice([*PROVIDERS, FULL_MACHINES]),
    envvar="SAGE_LAB_PROVIDER",
    show_default="the machines of 'vagrant up' here; else container for root, else uml",
    help="What kind of machine; else $SAGE_LAB_PROVIDER. 'vm' takes the quickest full machines that work here.",
)
@click.option(
    "--inventory",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    envvar="SAGE_LAB_INVENTORY",
    help="A YAML file of machines that exist, for the provider static; else $SAGE_LAB_INVENTORY.",
)
@click.option(
    "--ray",
    envvar="SAGE_LAB_RAY",
    help="The release of Ray on the nodes, such as 2.49.2, fetched once; else $SAGE_LAB_RAY, else this environment's.",
)
@click.option("--replace", is_flag=True, help="Remove a lab that is up and differs.")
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
    """Build the lab, or reuse it when it is up and the same. One that differs stays, without --replace.

    \b
    Examples:
      sage-lab up
      sage-lab up --workers 3 --spare new-worker
      sage-lab up --topology resources/topologies/ten-workers.yaml
      sage-lab up --ray 2.49.2
      sage-lab up --provider static --inventory machines.yaml
    """
    from sage_lab.lab import Lab
    from sage_lab.providers.registry import default_provider
    from sage_lab.topology import Topology

    if topology is not None and (workers is not None or spares):
        raise click.UsageError("--topology already says how many workers and spares there are")
    fewest = 0 if provider == STATIC else 2
    wanted = Topology.load(topology) if topology else Topology.of(fewest if workers is None else workers, spares)
    started = time.monotonic()
    lab = Lab.up(
        wanted.with_ray(ray),
        name,
        report=lambda text: click.echo(text, err=wants_json()),
        provider=provider or default_provider(name),
        inventory=inventory,
        replace=replace,
    )
    if wants_json():
        print_json(describe(lab))
    else:
        click.echo(f"lab {lab.name}: {len(lab.nodes)} nodes up in {time.monotonic() - started:.1f} s")
        click.echo(f"configuration: {lab.config_path}")


def describe(lab: Lab) -> dict[str, object]:
    """The lab's files and nodes, as plain values."""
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
