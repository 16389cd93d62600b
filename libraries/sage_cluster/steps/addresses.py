"""Converts the address arguments of `scale add` and `scale remove` into worker nodes."""

from __future__ import annotations

from collections.abc import Sequence

from sage_cluster.config.schema import Config
from sage_cluster.config.workers import Worker, parse_workers
from sage_cluster.coordination.shared_config import SharedConfig
from sage_cluster.nodes.spec import RayNode, get_worker_node
from sage_cluster.operation import Kind, Operation


def resolve_nodes_to_add(shared_config: SharedConfig, address: str) -> list[RayNode]:
    return resolve_worker_nodes(shared_config.load(), parse_workers(address))


def resolve_worker_nodes(config: Config, workers: Sequence[Worker]) -> list[RayNode]:
    nodes = [get_worker_node(config, worker, other_new_workers=workers) for worker in workers]
    for node in nodes:
        node.spec.pop("needs_mark", None)  # the operator has named this machine
    return nodes


def resolve_nodes_to_remove(shared_config: SharedConfig, address: str) -> list[RayNode]:
    config = shared_config.load()
    name_worker_pairs = [
        (source_config.names_by_place[entry.place], entry)
        for source_config in (shared_config.file.load(), config)
        for entry in source_config.workers
    ]
    address_arg_by_name = {name: f"{name}={worker}" for name, worker in name_worker_pairs}
    expanded_address_arg = ",".join(
        dict.fromkeys(address_arg_by_name.get(part.strip(), part.strip()) for part in address.split(","))
    )
    nodes = [get_worker_node(config, worker) for worker in parse_workers(expanded_address_arg)]
    return list({node.name: node for node in nodes}.values())  # without duplicates


def make_scale_operation(shared_config: SharedConfig, action: str, address: str) -> Operation:
    """Return the `Operation` that describes adding or removing workers. Raises ConfigError for an invalid address."""
    names = [
        node.name
        for node in (resolve_nodes_to_add if action == "add" else resolve_nodes_to_remove)(shared_config, address)
    ]
    label = f"{action} worker{'s' if len(names) > 1 else ''} {', '.join(names)}"
    return Operation(Kind.SCALE, label, ("scale", action, *address.split(",")))
