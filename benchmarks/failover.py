"""Compares task failover under two gRPC keepalive intervals: a short one and Ray's default.

sage-cluster writes the recommended interval to new configuration files. The benchmark measures how long a power cut
delays a task, and the task throughput when there are no faults.
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from statistics import median
from typing import Any

from benchmarks.cpu import wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log
from benchmarks.samples import order_variants_for_round
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.config.schema import FAST_KEEPALIVE_SECONDS
from sage_cluster.waiting import wait_until
from sage_lab import Lab, Topology

FAST_KEEPALIVE_VARIANT, RAY_DEFAULT_VARIANT = "keepalive 10", "Ray's defaults"
KEEPALIVE_BY_VARIANT = {FAST_KEEPALIVE_VARIANT: FAST_KEEPALIVE_SECONDS, RAY_DEFAULT_VARIANT: None}
OUTAGE_SECONDS_BY_CASE = {"never returns": None, "returns after 10 s": 10.0}
THROUGHPUT_METRIC = "tasks per second"
DRIVER_TIMEOUT_SECONDS = 900.0
WAIT_FOR_RETRY_SECONDS = 25.0
FAILOVER_DELAY_SCRIPT = """
import pathlib, sys, time, ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy
name, mark = sys.argv[1:]
ray.init("auto")
node = next(node["NodeID"] for node in ray.nodes() if node["NodeName"] == name)
@ray.remote(num_cpus=0, resources={name: 1}, scheduling_strategy=NodeAffinitySchedulingStrategy(node, soft=True))
def work(path, seconds):
    pathlib.Path(path).touch()
    time.sleep(seconds)
ray.get(work.remote("/dev/null", 0))
began = time.monotonic()
ray.get(work.remote(mark, 6))
print(f"result={time.monotonic() - began - 6}")
"""
"""A Ray driver that prints how many seconds a power cut added to a task.

The task can run only on the named worker or the head, so that power cuts on other workers cannot affect its retry.
"""
THROUGHPUT_SCRIPT = """
import time, ray
ray.init("auto")
task = ray.remote(lambda: None)
for count in (1000, 10000):
    began = time.monotonic()
    ray.get([task.remote() for _ in range(count)])
print(f"result={count / (time.monotonic() - began)}")
"""


def measure_failover(lab_name: str, repeat: int) -> dict[str, Any]:
    """Measure failover delay and throughput ``repeat`` times with each keepalive setting. Raises BenchmarkError."""
    topology = Topology.from_mapping(
        {"workers": len(OUTAGE_SECONDS_BY_CASE) * repeat, "memory": "6 GiB"}, where="failover"
    )
    lab = Lab.up(topology, name=lab_name, report=log)
    results_by_metric: dict[str, dict[str, list[float]]] = {
        metric: {FAST_KEEPALIVE_VARIANT: [], RAY_DEFAULT_VARIANT: []}
        for metric in (*OUTAGE_SECONDS_BY_CASE, THROUGHPUT_METRIC)
    }
    try:
        lab.enter()
        workers = [node.name for node in lab.nodes if node.name != "head"]
        for round_index in range(repeat):
            for variant in order_variants_for_round(list(KEEPALIVE_BY_VARIANT), round_index):
                with _running_cluster(lab, variant, workers[:1]):
                    results_by_metric[THROUGHPUT_METRIC][variant].append(
                        _run_measurement_script(lab, THROUGHPUT_SCRIPT)
                    )
        for variant in KEEPALIVE_BY_VARIANT:
            with _running_cluster(lab, variant, workers):
                for outage_case, seconds in _measure_failover_delays(lab, workers):
                    results_by_metric[outage_case][variant].append(seconds)
    finally:
        lab.down()
    return {
        metric: {
            **values_by_variant,
            "ratio": median(values_by_variant[FAST_KEEPALIVE_VARIANT]) / median(values_by_variant[RAY_DEFAULT_VARIANT]),
        }
        for metric, values_by_variant in results_by_metric.items()
    }


@contextmanager
def _running_cluster(lab: Lab, variant: str, workers: list[str]) -> Iterator[None]:
    log(variant)
    config = ConfigManager(lab.config_path)
    config.set("cluster.keepalive", KEEPALIVE_BY_VARIANT[variant])
    config.set("head.resources", dict.fromkeys(workers, 1))
    config.set("ssh.workers", [{"host": name, "resources": {name: 1}} for name in workers])
    with closing(ClusterManager(config)) as manager:
        try:
            if not (result := manager.start_cluster()).success:
                raise BenchmarkError(result.message, where=variant, fix="see the logs of that node")
            wait_for_idle_cpu(lab.name)
            yield
        finally:
            manager.stop_cluster(force=True)


def _measure_failover_delays(lab: Lab, workers: list[str]) -> list[tuple[str, float]]:
    """Cut the power of each worker in turn while it runs a task, and return how long each task was delayed.

    Each task belongs to a separate job. The jobs start one after another, so that they do not compete for the CPU.
    """
    outage_cases = [
        outage for outage in OUTAGE_SECONDS_BY_CASE for _ in range(len(workers) // len(OUTAGE_SECONDS_BY_CASE))
    ]
    with ThreadPoolExecutor(len(workers)) as pool:
        delay_futures = [
            _cut_power_during_task(lab, pool, worker, OUTAGE_SECONDS_BY_CASE[outage])
            for worker, outage in zip(workers, outage_cases, strict=True)
        ]
    for worker, outage in zip(workers, outage_cases, strict=True):
        if OUTAGE_SECONDS_BY_CASE[outage] is None:
            lab.node(worker).power_on()
    return [(outage, delay_future.result()) for outage, delay_future in zip(outage_cases, delay_futures, strict=True)]


def _cut_power_during_task(
    lab: Lab, pool: ThreadPoolExecutor, worker: str, outage_seconds: float | None
) -> Future[float]:
    start_marker_path = f"/home/sage/started-{time.monotonic_ns()}"
    job = pool.submit(_run_measurement_script, lab, FAILOVER_DELAY_SCRIPT, worker, start_marker_path)
    if not wait_until(
        lambda: lab.run(worker, ["test", "-e", start_marker_path]).returncode == 0, 60, interval_seconds=0.2
    ):
        raise BenchmarkError(f"the task did not start: {job.exception()}", where=worker, fix="see Ray's logs")
    lab.node(worker).power_off()
    if outage_seconds:
        time.sleep(outage_seconds)  # the outage
        lab.node(worker).power_on()
        wait([job], WAIT_FOR_RETRY_SECONDS)  # the next job's start would compete with this one's retry for the CPU
    return job


def _run_measurement_script(lab: Lab, script_source: str, *arguments: str) -> float:
    argv = ["env", "RAY_AUTH_MODE=disabled", str(lab.node("head").python), "-", *arguments]
    driver_result = lab.run("head", argv, user="sage", timeout=DRIVER_TIMEOUT_SECONDS, stdin=script_source)
    if driver_result.returncode or "too_many_pings" in driver_result.stderr:
        raise BenchmarkError(driver_result.stderr[-1000:], where="the driver", fix="see Ray's logs")
    value = float(re.findall(r"result=([\d.]+)", driver_result.stdout)[-1])  # Ray prints lost nodes there too
    log(f"{arguments[0] if arguments else THROUGHPUT_METRIC}: {value:.1f}")
    return value
