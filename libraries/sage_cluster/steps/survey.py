"""Probes all nodes of a cluster, including those that are missing from the local configuration file."""

from __future__ import annotations

from sage_cluster.context import ClusterContext
from sage_cluster.coordination.witnesses import WITNESS_WORKER_COUNT
from sage_cluster.errors import SageError
from sage_cluster.nodes.status import ProbeResults, probe_all_nodes


def probe_cluster(context: ClusterContext) -> ProbeResults:
    """Query the state of every node.

    If the nodes store a newer configuration than this machine has, fetch that configuration and repeat the query.
    """
    config = context.config.load()
    probe_results, cached_config_checksum = (
        probe_all_nodes(context.nodes, config),
        context.config.cache.read(config.head.host).checksum,
    )
    nodes_with_shared_state = [
        (probed_node, probe["record"])
        for probed_node, probe in probe_results[: 1 + WITNESS_WORKER_COUNT]
        if not isinstance(probe, SageError) and "record" in probe
    ]
    context.coordinator.fetch_shared_config(
        [
            node
            for node, shared_state in nodes_with_shared_state
            if shared_state.get("definition_tag", "") not in ("", cached_config_checksum)
        ]
    )
    new_config = context.config.load()
    return probe_results if new_config == config else probe_all_nodes(context.nodes, new_config)
