"""Describes how the nodes' code differs from the cluster's record, for `status`."""

from __future__ import annotations

from collections.abc import Iterator

from sage_cluster.on_node.protocol import ReleaseInventory
from sage_cluster.provisioning.release_record import Inventories, ReleaseRecord, get_package_name


def group_differences(record: ReleaseRecord, inventories: Inventories) -> dict[str, list[str]]:
    """Return the names of the nodes that each difference applies to."""
    nodes_by_difference: dict[str, list[str]] = {}
    for node, inventory in inventories.items() if record else ():
        for difference in _iter_differences(record, node, inventory):
            nodes_by_difference.setdefault(difference, []).append(node)
    return nodes_by_difference


def is_restart_pending(record: ReleaseRecord, node: str, running: str | None) -> bool:
    """Return whether a restart would change a node's code. ``running`` is its package, or None if it is stopped."""
    return bool(record) and running is not None and running not in record.deployed.get(node)


def _iter_differences(record: ReleaseRecord, node: str, inventory: ReleaseInventory) -> Iterator[str]:
    deployed, running = record.deployed.get(node), inventory["running"]
    if node in record.deployed.exceptions:
        yield (
            f"{_describe(deployed.name)} is deployed here, but {_describe(record.deployed.default.name)} on the other "
            "nodes; 'sage-cluster deploy' gives all the same"
        )
    if get_package_name(inventory["current"]) not in deployed:
        yield f"the deployed release {deployed.name} is missing; 'sage-cluster start' copies it"
    if running is not None and running not in record.running.default:
        yield f"Ray runs {_describe(running)}, unlike the cluster, which runs {_describe(record.running.default.name)}"
    if is_restart_pending(record, node, running):
        yield f"{_describe(deployed.name)} is deployed, and runs after 'sage-cluster restart'"


def _describe(package: str) -> str:
    return f"the release {package}" if package else "no release"
