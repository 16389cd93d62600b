"""Read the actual state of a cluster from its status report, from Ray, and from the nodes' process tables."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

from sage_cluster import ClusterManager, NodeState
from sage_lab import Lab
from sage_lab.faults import cluster_processes
from SageLibrary.stress.model import ClusterModel

REFRESH_INTERVAL_KEY = "monitor.refresh_interval"
HEAD = "head"
RAY_SERVER_PROGRAMS = ("gcs_server", "raylet")


@dataclass(frozen=True)
class ClusterSnapshot:
    """A snapshot of the actual state of a cluster.

    ``configured_workers`` and ``interval`` come from the configuration file. ``states`` comes from the cluster status.
    ``alive_nodes`` holds the nodes that Ray lists as ALIVE, and is empty if Ray is down. ``processes`` counts the
    cluster's processes on each node by program name.
    """

    configured_workers: tuple[str, ...]
    interval: int
    states: Mapping[str, NodeState]
    unknown_nodes: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()
    alive_nodes: frozenset[str] = frozenset()
    processes: Mapping[str, Counter[str]] = field(default_factory=dict)


def take_cluster_snapshot(
    lab: Lab, cluster: ClusterManager, pool: Sequence[str], alive_nodes: frozenset[str]
) -> ClusterSnapshot:
    """Take a snapshot of the cluster's configuration, status and processes.

    ``alive_nodes`` holds the nodes that Ray lists as ALIVE. Raises SageError, LabError or OSError on failure.
    """
    status = cluster.status_cluster()
    nodes = [HEAD, *pool]
    with ThreadPoolExecutor(max_workers=len(nodes)) as threads:
        process_tables = list(threads.map(lambda node: cluster_processes(lab, node), nodes))
    return ClusterSnapshot(
        configured_workers=tuple(host for host, _ in cluster.config.get_workers_ssh_hosts()),
        interval=int(cluster.config.get(REFRESH_INTERVAL_KEY)),
        states={node.name: node.state for node in status.nodes},
        unknown_nodes=status.unknown_nodes,
        warnings=status.warnings,
        alive_nodes=alive_nodes,
        processes={
            node: Counter(program for _, program in table) for node, table in zip(nodes, process_tables, strict=True)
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
    if snapshot.interval != model.interval:
        yield f"{REFRESH_INTERVAL_KEY} was {snapshot.interval}, should be {model.interval}"


def _find_status_differences(model: ClusterModel, snapshot: ClusterSnapshot, now: float) -> Iterator[str]:
    yield from (f"the status warns: {warning}" for warning in snapshot.warnings)
    for node in (HEAD, *model.configured_workers):
        expected = _get_expected_states(model, node)
        state = snapshot.states.get(node)
        if state not in expected:
            yield f"the status called {node} {state}, should be {' or '.join(expected)}"
    unknown_nodes = set(snapshot.unknown_nodes) - _find_recently_killed_workers(model, now)
    if unknown_nodes:
        yield f"the status named unknown nodes {sorted(unknown_nodes)}, should name none"


def _get_expected_states(model: ClusterModel, node: str) -> tuple[NodeState, ...]:
    if node in model.failed:  # the node's other processes may outlive its killed raylet
        return (NodeState.INCOMPLETE, NodeState.STOPPED)
    return (NodeState.RUNNING if _should_be_running(model, node) else NodeState.STOPPED,)


def _find_liveness_differences(model: ClusterModel, snapshot: ClusterSnapshot, now: float) -> Iterator[str]:
    expected = {HEAD, *model.running_workers} if model.head else set()
    if missing_nodes := expected - snapshot.alive_nodes:
        yield f"Ray did not call {sorted(missing_nodes)} ALIVE, should do so"
    if unexpected_nodes := snapshot.alive_nodes - expected - _find_recently_killed_workers(model, now):
        yield f"Ray called {sorted(unexpected_nodes)} ALIVE, should not do so"


def _find_process_differences(model: ClusterModel, snapshot: ClusterSnapshot) -> Iterator[str]:
    for node, programs in snapshot.processes.items():
        servers = {program: programs[program] for program in RAY_SERVER_PROGRAMS if programs[program]}
        expected = (
            dict.fromkeys(RAY_SERVER_PROGRAMS if node == HEAD else RAY_SERVER_PROGRAMS[1:], 1)
            if _should_be_running(model, node)
            else {}
        )
        if servers != expected:
            yield f"Ray's servers on {node} were {servers}, should be {expected}"
        if not expected and node not in model.failed and programs:
            yield f"the processes left on {node} were {dict(programs)}, should be none"


def _should_be_running(model: ClusterModel, node: str) -> bool:
    return model.head if node == HEAD else node in model.running_workers


def _find_recently_killed_workers(model: ClusterModel, now: float) -> set[str]:
    return {worker for worker, deadline in model.detection_deadlines.items() if now < deadline}
