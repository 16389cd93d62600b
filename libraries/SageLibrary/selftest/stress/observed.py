"""Read the actual state of a cluster from its status report, from Ray, and from the nodes' process tables."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from sage_cluster import ClusterManager, NodeState
from sage_lab import Lab
from sage_lab.faults import cluster_processes
from SageLibrary.selftest.stress.model import ClusterModel

REFRESH_INTERVAL_KEY = "monitor.refresh_interval"
HEAD_NODE_NAME = "head"
RAY_SERVER_PROGRAMS = ("gcs_server", "raylet")


@dataclass(frozen=True)
class ClusterSnapshot:
    """A snapshot of the actual state of a cluster.

    ``configured_workers`` and ``refresh_interval`` come from the configuration file. ``state_by_node`` comes from the
    cluster status. ``alive_nodes`` holds the nodes that Ray lists as ALIVE, and is empty if Ray is down.
    ``process_counts_by_node`` counts the cluster's processes on each node by program name.
    """

    configured_workers: tuple[str, ...]
    refresh_interval: int
    state_by_node: Mapping[str, NodeState]
    unknown_nodes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    alive_nodes: frozenset[str] = frozenset()
    process_counts_by_node: Mapping[str, Counter[str]] = field(default_factory=dict)


def take_cluster_snapshot(
    lab: Lab, cluster: ClusterManager, potential_workers: Sequence[str], alive_nodes: frozenset[str]
) -> ClusterSnapshot:
    """Take a snapshot of the cluster's configuration, status and processes.

    ``alive_nodes`` holds the nodes that Ray lists as ALIVE. Raises SageError, LabError or OSError on failure.
    """
    status = cluster.status_cluster()
    nodes = [HEAD_NODE_NAME, *potential_workers]
    with ThreadPoolExecutor(max_workers=len(nodes)) as executor:
        process_tables = list(executor.map(lambda node: cluster_processes(lab, node), nodes))
    return ClusterSnapshot(
        configured_workers=tuple(host for host, _ in cluster.config.get_workers_ssh_hosts()),
        refresh_interval=int(cluster.config.get(REFRESH_INTERVAL_KEY)),
        state_by_node={node.name: node.state for node in status.nodes},
        unknown_nodes=status.unknown_nodes,
        warnings=status.warnings,
        alive_nodes=alive_nodes,
        process_counts_by_node={
            node: Counter(program for _, program in process_table)
            for node, process_table in zip(nodes, process_tables, strict=True)
        },
    )


def find_differences(model: ClusterModel, snapshot: ClusterSnapshot, now: float) -> list[str]:
    """Return a message for each difference between the actual cluster state and the model.

    ``now`` must come from the same clock as the times passed to the model.
    """
    return [
        *_find_config_differences(model, snapshot),
        *_find_status_differences(model, snapshot, now),
        *_find_liveness_differences(model, snapshot, now),
        *_find_process_differences(model, snapshot),
    ]


def _find_config_differences(model: ClusterModel, snapshot: ClusterSnapshot) -> Iterator[str]:
    if list(snapshot.configured_workers) != model.configured_workers:
        yield f"the configured workers were {list(snapshot.configured_workers)}, should be {model.configured_workers}"
    if snapshot.refresh_interval != model.refresh_interval:
        yield f"{REFRESH_INTERVAL_KEY} was {snapshot.refresh_interval}, should be {model.refresh_interval}"


def _find_status_differences(model: ClusterModel, snapshot: ClusterSnapshot, now: float) -> Iterator[str]:
    yield from (f"the status warns: {warning}" for warning in snapshot.warnings)
    for node in (HEAD_NODE_NAME, *model.configured_workers):
        expected_states = _get_expected_states(model, node)
        state = snapshot.state_by_node.get(node)
        if state not in expected_states:
            yield f"the status called {node} {state}, should be {' or '.join(expected_states)}"
    unknown_nodes = set(snapshot.unknown_nodes) - _find_recently_killed_workers(model, now)
    if unknown_nodes:
        yield f"the status named unknown nodes {sorted(unknown_nodes)}, should name none"


def _get_expected_states(model: ClusterModel, node: str) -> tuple[NodeState, ...]:
    if node in model.killed_workers:  # the node's other processes may outlive its killed raylet
        return (NodeState.INCOMPLETE, NodeState.STOPPED)
    return (NodeState.RUNNING if _should_be_running(model, node) else NodeState.STOPPED,)


def _find_liveness_differences(model: ClusterModel, snapshot: ClusterSnapshot, now: float) -> Iterator[str]:
    expected_alive_nodes = {HEAD_NODE_NAME, *model.running_workers} if model.is_head_running else set()
    if missing_nodes := expected_alive_nodes - snapshot.alive_nodes:
        yield f"Ray did not call {sorted(missing_nodes)} ALIVE, should do so"
    if unexpected_nodes := snapshot.alive_nodes - expected_alive_nodes - _find_recently_killed_workers(model, now):
        yield f"Ray called {sorted(unexpected_nodes)} ALIVE, should not do so"


def _find_process_differences(model: ClusterModel, snapshot: ClusterSnapshot) -> Iterator[str]:
    for node, count_by_program in snapshot.process_counts_by_node.items():
        server_process_counts = {
            program: count_by_program[program] for program in RAY_SERVER_PROGRAMS if count_by_program[program]
        }
        expected_counts = (
            dict.fromkeys(RAY_SERVER_PROGRAMS if node == HEAD_NODE_NAME else RAY_SERVER_PROGRAMS[1:], 1)
            if _should_be_running(model, node)
            else {}
        )
        if server_process_counts != expected_counts:
            yield f"Ray's servers on {node} were {server_process_counts}, should be {expected_counts}"
        if not expected_counts and node not in model.killed_workers and count_by_program:
            yield f"the processes left on {node} were {dict(count_by_program)}, should be none"


def _should_be_running(model: ClusterModel, node: str) -> bool:
    return model.is_head_running if node == HEAD_NODE_NAME else node in model.running_workers


def _find_recently_killed_workers(model: ClusterModel, now: float) -> set[str]:
    return {worker for worker, deadline in model.detection_deadlines.items() if now < deadline}
