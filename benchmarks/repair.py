"""Measures the time from a killed raylet until its node is ALIVE: the supervisor versus an immediate `ray start`."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing
from functools import partial
from typing import Any

from benchmarks.cpu import await_quiet
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, measured_lab
from benchmarks.ray_cluster import await_alive
from benchmarks.samples import in_turn, measure
from benchmarks.start import FLOOR, MANAGER, Starts
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.nodes.spec import worker_nodes
from sage_cluster.waiting import wait_until
from sage_lab import Lab
from sage_results.recording.recording import ALIVE
from SageLibrary.observers.ray_watch import query_nodes

WORKERS = 2
SECONDS = 60.0


def measure_repair(name: str, repeat: int) -> dict[str, Any]:
    """Alternate both variants on the last worker. The baseline starts a stopped worker, and also ends at ALIVE."""
    samples = []
    with measured_lab(name, WORKERS) as lab, closing(ClusterManager(ConfigManager(lab.config_path))) as manager:
        starts = Starts(lab)
        worker = worker_nodes(starts.config)[-1]

        try:
            for number in range(repeat):
                for way in in_turn((MANAGER, FLOOR), number):
                    manager.workers.stop_workers(names=[worker.name], wait=SECONDS)
                    if not (result := manager.start_cluster(wait=SECONDS)).success:
                        raise BenchmarkError(result.message, where=way, fix="see the logs of that node")
                    known = {row["node_id"] for row in await_alive(lab, starts.config)}
                    if way == FLOOR:
                        manager.workers.stop_workers(names=[worker.name], wait=SECONDS)
                    await_quiet(name)
                    kill = partial(lab.run, worker.name, ["sh", "-c", "kill -KILL $(ps -C raylet -o pid=)"])
                    with ThreadPoolExecutor(max_workers=1) as executor:  # ALIVE comes before `ray start` returns
                        begin = partial(executor.submit, partial(starts.ray_start, worker) if way == FLOOR else kill)
                        samples.append(measure(way, number, partial(_until_alive, lab, manager, begin, known), name))
                    log(f"repair, round {number + 1}, {way}: {samples[-1].seconds:.2f} s {samples[-1].error}")
        finally:
            manager.stop_cluster(wait=SECONDS)
    return {"workers": WORKERS, "samples": [sample.to_dict() for sample in samples]}


def _until_alive(
    lab: Lab, manager: ClusterManager, begin: Callable[[], Future[Any]], known: set[str]
) -> dict[str, Any]:
    address, port = lab.node("head").cluster_address, manager.config.load().head.dashboard_port

    action = begin()

    def is_back() -> bool:
        if action.done():
            action.result()  # a failed `ray start` is more informative than the later timeout
        return any(
            row["state"] == ALIVE and row["node_id"] not in known for row in query_nodes(address, port, seconds=SECONDS)
        )

    if not wait_until(is_back, SECONDS, every=0.1):
        raise BenchmarkError(f"not ALIVE within {SECONDS:g} s", where=lab.name, fix="see the journal")
    return {}
