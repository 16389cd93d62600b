"""Compares two ways to start a Ray cluster: with sage-cluster, and with plain `ray start` commands in parallel.

The managers' start includes SSH logins, checks, the lease and the supervisor. Plain `ray start` runs without SSH,
with the same options but Ray's own agent ports: first the head, then the workers. Both end with a new driver that
runs a task on every node.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from benchmarks.cpu import wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, temporary_lab
from benchmarks.ray_cluster import check_no_ray_leftovers, get_last_registration_time, wait_for_all_nodes_alive
from benchmarks.samples import Sample, count_rounds_without_background_load, measure_call, order_variants_for_round
from sage_cli.data import find_data_path
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.on_node.protocol import NodeSpec
from sage_cluster.on_node.session.sessions import TEMP_DIR_VARIABLE
from sage_cluster.on_node.starting.ray_arguments import DYNAMIC_AGENT_PORT_OPTIONS
from sage_cluster.on_node.starting.start import build_ray_start_argv
from sage_cluster.on_node.system.environment import RayEnvironment
from sage_lab import Lab

MANAGER_VARIANT, PLAIN_RAY_START_VARIANT = "manager", "floor"
MAX_ROUNDS_FACTOR = 2
DRIVER_TIMEOUT_SECONDS = 180.0


class ClusterStarter:
    """Starts a cluster in the current lab in one of several ways.

    ``start_functions_by_variant`` maps names to start functions. Each function returns a dictionary to store in
    `Sample.details`.
    """

    def __init__(self, lab: Lab, *, pin_cores: bool = False) -> None:
        """Load the lab's configuration. If ``pin_cores`` is true, pin each node to its own CPU core.

        Raises BenchmarkError if there are too few cores.
        """
        self._lab = lab
        self._taskset_prefixes = _pin_nodes_to_cores(lab) if pin_cores else {}
        self.config = ConfigManager(lab.config_path).load()
        self._head = get_head_node(self.config)
        self._workers = get_worker_nodes(self.config)
        self.start_functions_by_variant: dict[str, Callable[[], dict[str, Any]]] = {
            MANAGER_VARIANT: self._start_with_manager,
            PLAIN_RAY_START_VARIANT: self._start_with_plain_ray,
        }

    def measure_variant(self, variant: str, round_index: int) -> Sample:
        """Time how long it takes to start the cluster and run a task on every node. Then stop the cluster.

        Raises BenchmarkError.
        """
        wait_for_idle_cpu(self._lab.name)
        started_at = time.time()
        sample = measure_call(
            variant, round_index, self.wrap_with_smoke_test(self.start_functions_by_variant[variant]), self._lab.name
        )
        if not sample.error:
            # Seconds until the last node joined. Ray records the join time, so it is comparable across variants.
            sample.details["last_registered"] = (
                get_last_registration_time(wait_for_all_nodes_alive(self._lab, self.config)) - started_at
            )
        self.stop()
        return sample

    def wrap_with_smoke_test(self, start_cluster: Callable[[], dict[str, Any]]) -> Callable[[], dict[str, Any]]:
        """Return a function that calls ``start_cluster``, then checks that a Ray task can run on every node."""
        smoke_test_source = find_data_path("resources/jobs", "task_on_every_node.py", ".py").read_text(encoding="utf-8")
        gcs_address = f"{self._lab.node('head').cluster_address}:{self.config.head.head_port}"
        argv = [
            *self._taskset_prefixes.get("head", ()),
            "env",
            "RAY_AUTH_MODE=disabled",
            self._head.spec["python_path"],
            "-",
            gcs_address,
        ]

        def start_and_smoke_test() -> dict[str, Any]:
            started_at = time.monotonic()
            details = start_cluster() | {"started": round(time.monotonic() - started_at, 3)}
            result = self._lab.run("head", argv, user="sage", timeout=DRIVER_TIMEOUT_SECONDS, stdin=smoke_test_source)
            if result.returncode or len(json.loads(result.stdout.splitlines()[-1])) != 1 + len(self._workers):
                raise BenchmarkError(
                    (result.stdout + result.stderr)[-1000:], where="the first task", fix="see Ray's logs"
                )
            return details

        return start_and_smoke_test

    def warm_up(self) -> None:
        """Start and stop the head once, so that Ray's files are in the page cache before any run is timed."""
        manager = ClusterManager(ConfigManager(self._lab.config_path))
        manager.head.start()
        manager.close()
        self.stop()

    def stop(self) -> dict[str, Any]:
        """Stop the cluster, however it was started. Raises BenchmarkError if Ray processes or session files remain."""
        manager = ClusterManager(ConfigManager(self._lab.config_path))
        result = manager.stop_cluster()
        manager.close()
        if not result.success:
            raise BenchmarkError(result.message, where=self._lab.name, fix="take the lab down and measure again")
        check_no_ray_leftovers(self._lab, self.config)
        return {}

    def _start_with_manager(self) -> dict[str, Any]:
        progress_messages: list[str] = []
        manager = ClusterManager(
            ConfigManager(self._lab.config_path), report=lambda node, phase: progress_messages.append(f"{node} {phase}")
        )
        result = manager.start_cluster()
        manager.close()
        if not result.success:
            raise BenchmarkError(result.message, where=MANAGER_VARIANT, fix="see the logs of that node")
        for node, node_result in zip([self._head, *self._workers], result.nodes, strict=True):
            # Ignore the agents' port options: in the baseline, Ray chooses those ports itself.
            if [
                argument
                for argument in node_result.details["command"]
                if not argument.startswith(DYNAMIC_AGENT_PORT_OPTIONS)
            ] != self.build_start_command(node):
                raise BenchmarkError(
                    f"the manager ran {node_result.details['command']}, "
                    f"the floor runs {self.build_start_command(node)}",
                    where=node_result.name,
                    fix="make the two commands the same again, or the ratio means nothing",
                )
        return {
            "retries": sum("again" in line for line in progress_messages),
            "nodes": {node.name: round(node.elapsed, 3) for node in result.nodes},
        }

    def _start_with_plain_ray(self) -> dict[str, Any]:
        """Run `ray start` on the head, then on the workers in parallel.

        At most ``cluster.start_concurrency`` workers start at once, because raylets abort when too many compete for the
        CPU. sage-cluster applies the same limit.
        """
        seconds_by_node = {self._head.name: self.run_ray_start(self._head)}
        with ThreadPoolExecutor(max_workers=self.config.cluster.start_concurrency) as executor:
            durations = list(executor.map(self.run_ray_start, self._workers))
        return {
            "nodes": {**seconds_by_node, **dict(zip((worker.name for worker in self._workers), durations, strict=True))}
        }

    def run_ray_start(self, node: RayNode) -> float:
        """Run `ray start` on a node as the user "sage", without SSH. Return the elapsed seconds."""
        started_at = time.monotonic()
        temp_dir_assignment = f"{TEMP_DIR_VARIABLE}={node.spec['temp_dir']}"
        timeout_seconds = self.config.cluster.start_timeout
        result = self._lab.run(
            node.name,
            [
                *self._taskset_prefixes.get(node.name, ()),
                "env",
                "RAY_AUTH_MODE=disabled",
                temp_dir_assignment,
                *self.build_start_command(node),
            ],
            user="sage",
            timeout=timeout_seconds,
        )
        if result.returncode:
            output = (result.stdout + result.stderr).strip()[-1000:]
            raise BenchmarkError(
                f"ray start ended with {result.returncode}: {output}", where=node.name, fix="see raylet.out"
            )
        return round(time.monotonic() - started_at, 3)

    def build_start_command(self, node: RayNode) -> list[str]:
        environment = RayEnvironment(node.spec["ray_command"], node.spec["pythons"][0], (), {})
        spec: NodeSpec = {**node.spec, "head_host": self._lab.node("head").cluster_address}  # as the manager does
        return build_ray_start_argv(spec, environment, self._lab.node(node.name).cluster_address)


def _pin_nodes_to_cores(lab: Lab) -> dict[str, list[str]]:
    """Give each node its own CPU core, and pin all of the node's processes to that core.

    This includes sshd, so processes that are later started over SSH are pinned too.

    Return a `taskset` command prefix for each node. A command run with this prefix uses the node's core.
    """
    cores = sorted(os.sched_getaffinity(0))
    if len(cores) < len(lab.nodes):
        raise BenchmarkError(f"{len(lab.nodes)} nodes need as many cores", where=lab.name, fix="use fewer workers")
    for node, core in zip(lab.nodes, cores, strict=False):
        lab.run(node.name, ["sh", "-c", f"for pid in $(ps -eo pid=); do taskset -acp {core} $pid; done"])
    return {node.name: ["taskset", "-c", str(core)] for node, core in zip(lab.nodes, cores, strict=False)}


def measure_simultaneous_starts(lab_name: str, workers: int, repeat: int) -> dict[str, Any]:
    """Start all workers at once, ``repeat`` times, to find out how often Ray aborts under that load.

    An abort appears in the results as a retried or failed start.
    """
    with temporary_lab(lab_name, workers) as lab:
        ConfigManager(lab.config_path).set("cluster.start_concurrency", workers)
        starter, samples = ClusterStarter(lab), []
        for round_index in range(repeat):
            samples.append(starter.measure_variant(MANAGER_VARIANT, round_index))
            log(f"{workers} workers at once, round {round_index + 1}: {samples[-1].seconds:.2f} s {samples[-1].error}")
    return {"workers": workers, "samples": [sample.to_dict() for sample in samples]}


def measure_start(lab_name: str, workers: int, repeat: int, pin_cores: bool = False) -> dict[str, Any]:
    """Time each way of starting a cluster ``repeat`` times, in alternating order.

    Rounds affected by background load are repeated, up to a total of ``MAX_ROUNDS_FACTOR * repeat`` rounds. The result
    includes the samples of all rounds.
    """
    variants = [MANAGER_VARIANT, PLAIN_RAY_START_VARIANT]
    samples: list[Sample] = []
    error = ""
    with temporary_lab(lab_name, workers) as lab:
        starter = ClusterStarter(lab, pin_cores=pin_cores)
        try:
            starter.warm_up()
            round_index = 0
            while round_index < repeat or (
                count_rounds_without_background_load(samples) < repeat and round_index < MAX_ROUNDS_FACTOR * repeat
            ):
                for variant in order_variants_for_round(variants, round_index):
                    samples.append(starter.measure_variant(variant, round_index))
                    log(f"start, {workers} workers, round {round_index + 1}, {variant}: {samples[-1].seconds:.2f} s")
                round_index += 1
        except BenchmarkError as problem:  # keep the samples measured so far
            error = str(problem)
        concurrency = starter.config.cluster.start_concurrency
    return {
        "workers": workers,
        "start_concurrency": concurrency,
        "samples": [sample.to_dict() for sample in samples],
        "error": error,
    }
