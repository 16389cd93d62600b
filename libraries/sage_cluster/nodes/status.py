"""Determines each node's status by combining the node's own report with Ray's node table."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from sage_cluster.config.schema import Config
from sage_cluster.errors import SageError
from sage_cluster.model import NodeState, NodeStatus
from sage_cluster.nodes.agent import RayNodes
from sage_cluster.nodes.answers import NoPythonError
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.on_node.protocol import ProbeResponse, RayNodeInfo
from sage_cluster.on_node.watching.conditions import ADDRESS_LOST_STATUS, FILES_MISSING_STATUS
from sage_cluster.on_node.watching.damage import DESCRIPTION_BY_DAMAGED_PART
from sage_cluster.ssh.pool import map_in_parallel

ProbeResults = list[tuple[RayNode, ProbeResponse | SageError]]
PROBLEM_BY_HEALTH = {
    FILES_MISSING_STATUS: "Ray's sockets or logs were deleted from temp_dir, so no new task can run there",
    ADDRESS_LOST_STATUS: "its machine no longer has the address that Ray uses, so other nodes cannot reach it",
}
"""The conditions in which a raylet runs, but is of no use until it is restarted."""


def try_probe(nodes: RayNodes, node: RayNode) -> ProbeResponse | SageError:
    """Probe a node, and return the error instead of raising it if the probe fails."""
    try:
        return nodes.probe(node)
    except SageError as error:
        return error


def query_node_statuses(
    nodes: RayNodes, config: Config
) -> tuple[NodeStatus, tuple[NodeStatus, ...], list[RayNodeInfo]]:
    """Query all nodes in parallel.

    Return the head's status, the workers' statuses in configuration order, and Ray's node table.
    """
    return build_all_node_statuses(probe_all_nodes(nodes, config))


def probe_all_nodes(nodes: RayNodes, config: Config) -> ProbeResults:
    """Probe all nodes in parallel. The results list the head first, then the workers in configuration order."""
    return map_in_parallel([get_head_node(config), *get_worker_nodes(config)], nodes.probe, config.ssh.max_connections)


def build_all_node_statuses(
    probe_results: ProbeResults,
) -> tuple[NodeStatus, tuple[NodeStatus, ...], list[RayNodeInfo]]:
    """Convert probe results into the head's status, the workers' statuses, and the rows of Ray's node table."""
    head, head_probe_result = probe_results[0]
    rows = [] if isinstance(head_probe_result, SageError) else head_probe_result.get("nodes", [])
    node_table = NodeTableIndex(rows)
    return (
        build_head_status(head, head_probe_result),
        tuple(build_node_status(node, probe, node_table) for node, probe in probe_results[1:]),
        rows,
    )


class NodeTableIndex:
    """An index of Ray's node table.

    ``by_id`` holds all nodes, and ``alive_by_name`` holds only ALIVE nodes. If rows share a key, the first is used.
    """

    def __init__(self, rows: Sequence[RayNodeInfo]) -> None:
        self.by_id = {row["node_id"]: row for row in reversed(rows)}
        self.alive_by_name = {row["node_name"]: row for row in reversed(rows) if row["state"] == "ALIVE"}


def build_head_status(head: RayNode, probe: ProbeResponse | SageError) -> NodeStatus:
    """Build the head's status from the result of probing it. That result also contains Ray's node table."""
    rows = [] if isinstance(probe, SageError) else probe.get("nodes", [])
    return build_node_status(head, probe, NodeTableIndex(rows))


def build_node_status(node: RayNode, probe: ProbeResponse | SageError, node_table: NodeTableIndex) -> NodeStatus:
    """Build a node's status from Ray's node table and the result of probing the node.

    The node is looked up in the table by its raylet's node id. Its name would be ambiguous, because the table also
    lists the node's earlier, dead raylets under that name.
    """
    make_status = partial(NodeStatus, node.name, node.target.host, node.target.port, node.role)
    if isinstance(probe, SageError):
        row = node_table.alive_by_name.get(node.name)
        if isinstance(probe, NoPythonError) and node.uses_managed_environment and not row:
            return make_status(state=NodeState.STOPPED)  # The node's first start installs Python.
        return make_status(
            state=NodeState.CUT_OFF if row else NodeState.UNREACHABLE,
            ray_state=row["state"] if row else "",
            node_id=row["node_id"] if row else "",
            address=row["node_ip"] if row else "",
            problem=str(probe),
            timed_out=probe.timed_out,
        )
    raylet = probe["raylet"]
    row = node_table.by_id.get(raylet["node_id"]) if raylet else None
    ray_state = row["state"] if row else ""
    death_message = f"{node.name}: Ray gave it up: {row['state_message']}" if row and ray_state == "DEAD" else ""
    damaged_parts = tuple(part for part in probe.get("damaged_parts", ()) if part in DESCRIPTION_BY_DAMAGED_PART)
    warnings = (*(DESCRIPTION_BY_DAMAGED_PART[part] for part in damaged_parts), *probe.get("warnings", ()))
    return make_status(
        state=_determine_state(node.role, probe, ray_state),
        ray_state=ray_state,
        node_id=raylet["node_id"] if raylet else "",
        session=raylet["session"] if raylet else "",
        address=raylet["address"] if raylet else "",
        health=probe["health"],
        processes=tuple(probe["processes"]),
        ports=tuple(probe["ports"]),
        resources=row.get("resources", {}) if row else {},
        release=(probe["code"]["running"] or "") if "code" in probe else "",
        deployed_release=probe["code"]["current"].partition("-")[2] if "code" in probe else "",
        load=probe["load"],
        free_bytes=probe["free_bytes"],
        problem=_describe_unusable_raylet(node, probe) or probe.get("ray_problem", death_message),
        warnings=tuple(f"{node.name}: {warning}" for warning in warnings),
        damaged_parts=damaged_parts,
        job_files=tuple(probe.get("job_files", ())),
        timed_out=probe.get("ray_timed_out", False),
    )


@dataclass(frozen=True)
class UnknownNode:
    """A node that is ALIVE in Ray but missing from the configuration.

    ``name`` is the node's name in Ray, or its address if it has no usable name.
    """

    name: str
    node_id: str


def select_unknown_nodes(rows: Sequence[RayNodeInfo], statuses: Sequence[NodeStatus]) -> tuple[UnknownNode, ...]:
    """Return the nodes that Ray reports as ALIVE but that are missing from the configuration.

    ``rows`` is Ray's node table, and ``statuses`` describes the configured nodes. A row may have the name of a
    configured node but an unknown node id. The row's address is then compared with that node's address:

    - The same address means an old raylet whose death Ray has not noticed yet. The row is skipped.
    - A different address means another machine that used to have the name. The row is returned.
    """
    known_node_ids = {status.node_id for status in statuses}
    address_by_node_name = {status.name: status.address for status in statuses}
    unknown_nodes = []
    for row in rows:
        if row["state"] == "ALIVE" and row["node_id"] not in known_node_ids:
            if row["node_name"] not in address_by_node_name:
                unknown_nodes.append(UnknownNode(row["node_name"] or row["node_ip"], row["node_id"]))
            elif address_by_node_name[row["node_name"]] not in ("", row["node_ip"]):
                unknown_nodes.append(UnknownNode(row["node_ip"], row["node_id"]))
    return tuple(unknown_nodes)


def _describe_unusable_raylet(node: RayNode, probe: ProbeResponse) -> str:
    problem = PROBLEM_BY_HEALTH.get(probe["health"])
    return f"{node.name}: {problem}; 'sage-cluster start' restarts it" if problem else ""


def _determine_state(role: str, probe: ProbeResponse, ray_state: str) -> NodeState:
    if not probe["processes"]:
        return NodeState.STOPPED
    if not probe["raylet"] or (role == "head" and not probe["gcs_running"]):
        return NodeState.INCOMPLETE
    if probe["health"] in PROBLEM_BY_HEALTH:
        return NodeState.INCOMPLETE
    if probe["health"] == "hung":
        return NodeState.HUNG
    return NodeState.RUNNING if ray_state == "ALIVE" else NodeState.UNREGISTERED
