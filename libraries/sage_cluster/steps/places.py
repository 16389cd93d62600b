"""Records where nodes are started, and lets an edited ``temp_dir`` or port take effect once a node has ended."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import cast

from sage_cluster.config.place import Place, get_place_key
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SshError
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.protocol import NodeSpec, StartResponse
from sage_cluster.ssh.pool import map_in_parallel


def record_starts(context: ClusterContext, nodes: Iterable[RayNode], replies: Mapping[str, StartResponse]) -> None:
    """Record the places of the nodes that have replied to a start. This also takes over those that ran already."""
    context.coordinator.record_places(
        {
            get_place_key(node.role, node.name): _get_place(node.spec, replies[node.name])
            for node in nodes
            if node.name in replies
        }
    )


def record_stops(context: ClusterContext, nodes: Iterable[RayNode]) -> None:
    """Forget the places of stopped nodes. A repair starts a node where it was, also after a stop of its own."""
    if not context.coordinator.is_repairing:
        context.coordinator.record_places({get_place_key(node.role, node.name): None for node in nodes})


def move_ended_nodes(context: ClusterContext, nodes: Sequence[RayNode], *, fence: bool = False) -> list[RayNode]:
    """Return the nodes for an operator's start. One whose Ray has ended is cleaned up and gets its next place."""
    moving = [node for node in nodes if "next_place" in node.spec]
    if not moving or context.coordinator.is_repairing:
        return list(nodes)
    config = context.config.load()

    def vacate(node: RayNode) -> bool:
        if not config.get_place(node.role, node.name):  # this operation has stopped it
            return True
        with suppress(NodeError, SshError):  # the start reports it
            if fence or not context.nodes.probe(node)["raylet"]:
                context.nodes.stop(node, grace_seconds=0.0)
                return True
        return False

    vacated = [node for node, is_free in map_in_parallel(moving, vacate, config.ssh.max_connections) if is_free is True]
    record_stops(context, vacated)
    moved = {node.name: replace(node, spec=_get_next_spec(node.spec)) for node in vacated}
    return [moved.get(node.name, node) for node in nodes]


def _get_next_spec(spec: NodeSpec) -> NodeSpec:
    return cast(NodeSpec, {key: value for key, value in {**spec, **spec["next_place"]}.items() if key != "next_place"})


def _get_place(spec: NodeSpec, reply: StartResponse) -> Place:
    place = {"temp_dir": spec["temp_dir"], "is_private": "temp_dir" in spec["private_dirs"]}
    if spec["role"] == "head":
        port = reply["gcs_address"].rpartition(":")[2]
        place |= {
            "head_port": int(port) if port.isdecimal() else spec["head_port"],
            "dashboard_port": spec["dashboard_port"],
        }
    return Place.model_construct(**place)  # type: ignore[arg-type]
