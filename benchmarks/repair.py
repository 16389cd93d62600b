"""Measures how long the supervisor takes to replace a killed raylet, compared with a plain `ray start`."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from typing import Any

from benchmarks.cpu import wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, temporary_lab
from benchmarks.ray_cluster import wait_for_all_nodes_alive
from benchmarks.samples import measure_call, order_variants_for_round
from benchmarks.start import MANAGER_VARIANT, PLAIN_RAY_START_VARIANT, ClusterStarter
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.nodes.spec import get_worker_nodes
from sage_cluster.waiting import wait_until
from sage_harness.observers.ray_watch import query_nodes
from sage_lab import Lab
from sage_results.recording.recording import ALIVE

WORKER_COUNT = 2
OPERATION_TIMEOUT_SECONDS = 60.0


def measure_repair(lab_name: str, repeat: int) -> dict[str, Any]:
    """Time the supervisor's repair of a killed raylet, and a plain `ray start` on a stopped worker.

    The two measurements alternate on the last worker. Each ends when the node is ALIVE in Ray.
    """
    samples = []
    with (
        temporary_lab(lab_name, WORKER_COUNT) as lab,
        closing(ClusterManager(ConfigManager(lab.config_path))) as manager,
    ):
        starter = ClusterStarter(lab)
        worker = get_worker_nodes(starter.config)[-1]

        try:
            for round_index in range(repeat):
                for variant in order_variants_for_round((MANAGER_VARIANT, PLAIN_RAY_START_VARIANT), round_index):
                    manager.workers.stop_workers(names=[worker.name], wait=OPERATION_TIMEOUT_SECONDS)
                    if not (result := manager.start_cluster(wait=OPERATION_TIMEOUT_SECONDS)).success:
                        raise BenchmarkError(result.message, where=variant, fix="see the logs of that node")
                    old_node_ids = {row["node_id"] for row in wait_for_all_nodes_alive(lab, starter.config)}
                    if variant == PLAIN_RAY_START_VARIANT:
                        manager.workers.stop_workers(names=[worker.name], wait=OPERATION_TIMEOUT_SECONDS)
                    wait_for_idle_cpu(lab_name)
                    kill_raylet = partial(lab.run, worker.name, ["sh", "-c", "kill -KILL $(ps -C raylet -o pid=)"])
                    with ThreadPoolExecutor(max_workers=1) as executor:  # ALIVE comes before `ray start` returns
                        trigger_rejoin = partial(
                            executor.submit,
                            partial(starter.run_ray_start, worker)
                            if variant == PLAIN_RAY_START_VARIANT
                            else kill_raylet,
                        )
                        samples.append(
                            measure_call(
                                variant,
                                round_index,
                                partial(run_until_node_rejoins, lab, manager, trigger_rejoin, old_node_ids),
                                lab_name,
                            )
                        )
                    log(f"repair, round {round_index + 1}, {variant}: {samples[-1].seconds:.2f} s {samples[-1].error}")
        finally:
            manager.stop_cluster(wait=OPERATION_TIMEOUT_SECONDS)
    return {"workers": WORKER_COUNT, "samples": [sample.to_dict() for sample in samples]}


def run_until_node_rejoins(
    lab: Lab, manager: ClusterManager, trigger_rejoin: Callable[[], Future[Any]], old_node_ids: set[str]
) -> dict[str, Any]:
    address, port = lab.node("head").cluster_address, manager.config.load().head.dashboard_port

    trigger_future = trigger_rejoin()

    def has_rejoined() -> bool:
        if trigger_future.done():
            trigger_future.result()  # a failed `ray start` is more informative than the later timeout
        return any(
            row["state"] == ALIVE and row["node_id"] not in old_node_ids
            for row in query_nodes(address, port, timeout_seconds=OPERATION_TIMEOUT_SECONDS)
        )

    if not wait_until(has_rejoined, OPERATION_TIMEOUT_SECONDS, interval_seconds=0.1):
        raise BenchmarkError(f"not ALIVE within {OPERATION_TIMEOUT_SECONDS:g} s", where=lab.name, fix="see the journal")
    return {}
