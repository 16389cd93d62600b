"""Checks a cluster without relying on sage-cluster: which nodes are alive, and whether Ray left anything behind."""

from __future__ import annotations

import time
from typing import Any

from benchmarks.errors import BenchmarkError
from sage_cluster.config.schema import Config
from sage_harness.observers.ray_watch import NODE_QUERY_ERRORS, query_nodes
from sage_lab import Lab
from sage_results.recording.recording import ALIVE

WAIT_FOR_NODES_TIMEOUT_SECONDS = 30.0
POLL_INTERVAL_SECONDS = 0.1
QUERY_TIMEOUT_SECONDS = 5.0


def wait_for_all_nodes_alive(
    lab: Lab, config: Config, timeout: float = WAIT_FOR_NODES_TIMEOUT_SECONDS
) -> list[dict[str, Any]]:
    """Wait until all of the lab's nodes, and no others, are ALIVE in Ray. Raises BenchmarkError on timeout."""
    expected_names = sorted(node.name for node in lab.nodes)
    head_address = lab.node("head").cluster_address
    deadline = time.monotonic() + timeout
    while True:
        last_query_result: object
        try:
            all_node_rows = query_nodes(head_address, config.head.dashboard_port, timeout_seconds=QUERY_TIMEOUT_SECONDS)
            alive_node_rows = [row for row in all_node_rows if row["state"] == ALIVE]
            last_query_result = sorted(row["node_name"] for row in alive_node_rows)
            if last_query_result == expected_names:
                return alive_node_rows
        except NODE_QUERY_ERRORS as error:
            last_query_result = error
        if time.monotonic() >= deadline:
            raise BenchmarkError(
                f"not all nodes are ALIVE in Ray after {timeout:g} s; seen last: {last_query_result}",
                where=lab.name,
                fix="look into raylet.out on the node that is missing",
            )
        time.sleep(POLL_INTERVAL_SECONDS)


def get_last_registration_time(node_rows: list[dict[str, Any]]) -> float:
    """Return the Unix time at which the last node joined Ray. Lab nodes share this machine's clock."""
    return float(max(row["start_time_ms"] for row in node_rows)) / 1000


def check_no_ray_leftovers(lab: Lab, config: Config) -> None:
    """Raise BenchmarkError if any node still has a Ray process or a session directory."""
    session_path_prefix = f"{config.head.temp_dir}/session_"
    for node in lab.nodes:
        process_lines = lab.run(node.name, ["ps", "-eo", "pid,args"]).stdout.splitlines()
        leftovers = [line.strip()[:120] for line in process_lines if session_path_prefix in line or "ray::" in line]
        leftovers += lab.run(
            node.name, ["find", config.head.temp_dir, "-maxdepth", "1", "-name", "session_2*"]
        ).stdout.split()
        if leftovers:
            raise BenchmarkError(
                f"left after the stop: {leftovers}", where=node.name, fix="stop it before the next run"
            )
