"""Measures what the logs of many ended worker processes cost a status query, a repair and the node's watch."""

from __future__ import annotations

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from typing import Any

from benchmarks.cpu import wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, temporary_lab
from benchmarks.ray_cluster import wait_for_all_nodes_alive
from benchmarks.repair import OPERATION_TIMEOUT_SECONDS, run_until_node_rejoins
from benchmarks.samples import Sample, format_ratio, measure_call, order_variants_for_round
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.nodes.spec import get_worker_nodes
from sage_cluster.waiting import wait_until
from sage_lab import Lab

LOG_COUNT = 150_000
WORKER = "worker-1"
CLEAN_VARIANT, MANY_LOGS_VARIANT = "clean", "many logs"
STATUS_CALLS = 10
WATCH_SECONDS = 240.0
"""The time over which the watch's CPU use is averaged. It covers more than one pass over the logs."""
WRITE_LOGS_SCRIPT = f'mkdir -p "$0/old" && cd "$0/old" && seq -f worker-%gx.out {LOG_COUNT} | xargs truncate -s 6000'
"""Writes sparse logs that are just within the limit of 1 GB, so that all of them stay."""


def measure_many_logs(lab_name: str, repeat: int) -> dict[str, Any]:
    """Time `status` and the repair of a killed raylet, alternately on a clean worker and on one with many logs."""
    status_samples: list[Sample] = []
    repair_samples: list[Sample] = []
    with temporary_lab(lab_name, 1) as lab, closing(ClusterManager(ConfigManager(lab.config_path))) as manager:
        manager.config.set("cluster.log_max_size", "1 GB")
        try:
            for round_index in range(repeat):
                for variant in order_variants_for_round((MANY_LOGS_VARIANT, CLEAN_VARIANT), round_index):
                    _prepare_worker(lab, manager, has_many_logs=variant == MANY_LOGS_VARIANT)
                    status_samples.append(measure_call(variant, round_index, partial(_query_status, lab), lab_name))
                    repair_samples.append(_measure_repair(lab, manager, variant, round_index))
                    log(f"{variant}: {status_samples[-1].seconds:.2f} s, repair {repair_samples[-1].seconds:.2f} s")
            _prepare_worker(lab, manager, has_many_logs=True)
            watch_cores = _measure_watch_cores(lab)
        finally:
            manager.stop_cluster(wait=OPERATION_TIMEOUT_SECONDS)
    return {
        "status": format_ratio(status_samples, MANY_LOGS_VARIANT, CLEAN_VARIANT),
        "repair": format_ratio(repair_samples, MANY_LOGS_VARIANT, CLEAN_VARIANT),
        "watch_cores": round(watch_cores, 4),
    }


def _prepare_worker(lab: Lab, manager: ClusterManager, *, has_many_logs: bool) -> None:
    spec = get_worker_nodes(manager.config.load())[0].spec
    manager.workers.stop_workers(names=[WORKER], wait=OPERATION_TIMEOUT_SECONDS)
    lab.run(WORKER, ["sh", "-c", "rm -rf ~/.sage/logs"], user="sage", timeout=OPERATION_TIMEOUT_SECONDS)
    if not (result := manager.start_cluster(wait=OPERATION_TIMEOUT_SECONDS)).success:
        raise BenchmarkError(result.message, where=WORKER, fix="see the logs of that node")
    if has_many_logs:
        argv = ["sh", "-c", WRITE_LOGS_SCRIPT, f"{spec['temp_dir']}/session_latest/logs"]
        if (written := lab.run(WORKER, argv, user="sage", timeout=OPERATION_TIMEOUT_SECONDS)).returncode:
            raise BenchmarkError(written.stderr, where=WORKER, fix="give the lab's nodes a larger disk")
    manager.status_cluster()  # measures the new logs, as the watch has long done on a node that has aged
    wait_until(lambda: WORKER in manager.supervision.states(), OPERATION_TIMEOUT_SECONDS)
    wait_for_idle_cpu(lab.name)


def _query_status(lab: Lab) -> dict[str, Any]:
    for _ in range(STATUS_CALLS):
        with closing(ClusterManager(ConfigManager(lab.config_path))) as manager:
            if not manager.status_cluster().healthy:
                raise BenchmarkError("not all nodes run", where=lab.name, fix="see the journal")
    return {}


def _measure_repair(lab: Lab, manager: ClusterManager, variant: str, round_index: int) -> Sample:
    old_node_ids = {row["node_id"] for row in wait_for_all_nodes_alive(lab, manager.config.load())}
    with ThreadPoolExecutor(max_workers=1) as executor:
        kill = partial(executor.submit, lab.run, WORKER, ["sh", "-c", "kill -KILL $(ps -C raylet -o pid=)"])
        repair = partial(run_until_node_rejoins, lab, manager, kill, old_node_ids)
        return measure_call(variant, round_index, repair, lab.name)


def _measure_watch_cores(lab: Lab) -> float:
    processes = [line.split() for line in lab.run(WORKER, ["ps", "-ww", "-eo", "pid=,args="]).stdout.splitlines()]
    (pid,) = [words[0] for words in processes if "watch" in words and "python" in words[1]]

    def read_cpu_seconds() -> float:
        fields = lab.run(WORKER, ["cat", f"/proc/{pid}/stat"]).stdout.rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    cpu_seconds_before = read_cpu_seconds()
    time.sleep(WATCH_SECONDS)
    return (read_cpu_seconds() - cpu_seconds_before) / WATCH_SECONDS
