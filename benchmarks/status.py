"""Measures how long status queries take on a running cluster. The first query is timed separately from later ones."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from benchmarks.cpu import CpuUsage, wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, temporary_lab
from benchmarks.samples import Sample, measure_call
from sage_cluster import ClusterManager, ConfigManager, SageError
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.ssh.pool import SshPool, map_in_parallel
from sage_lab import Lab

FIRST_CALL_VARIANT = "first call"
LATER_CALLS_VARIANT = "next calls"
EMPTY_PYTHON_PROGRAM_VARIANT = "python start"
NOOP_COMMAND_VARIANT = "true"
LATER_CALLS_PER_ROUND = 20


def measure_status(lab_name: str, workers: int, repeat: int) -> dict[str, Any]:
    """Time status queries on a running cluster.

    Each round creates a new ClusterManager, and times its first query and LATER_CALLS_PER_ROUND further queries. As a
    baseline, the round also times `true` and an empty Python program over open SSH connections.
    """
    samples: list[Sample] = []
    with temporary_lab(lab_name, workers) as lab:
        manager = ClusterManager(ConfigManager(lab.config_path))
        result = manager.start_cluster()
        if not result.success:
            raise BenchmarkError(result.message, where=lab.name, fix="the cluster must run first")
        for round_index in range(repeat):
            wait_for_idle_cpu(lab.name)
            usage_before = CpuUsage.now(lab.name)
            round_samples = [*_measure_status_calls(lab, round_index), *_measure_baseline_commands(lab, round_index)]
            # One call is too short to measure other programs' load, so it is measured over the whole round.
            background_cpu_load = CpuUsage.now(lab.name).background_load_since(usage_before)
            samples += [replace(sample, others_cores=background_cpu_load) for sample in round_samples]
            log(f"status, {workers} workers, round {round_index + 1}: {samples[-1].seconds:.3f} s for the last command")
        manager.stop_cluster()
        manager.close()
    return {"workers": workers, "calls": LATER_CALLS_PER_ROUND, "samples": [sample.to_dict() for sample in samples]}


def _measure_status_calls(lab: Lab, round_index: int) -> list[Sample]:
    manager = ClusterManager(ConfigManager(lab.config_path))

    def query_status() -> dict[str, Any]:
        status = manager.status_cluster()
        if not status.healthy:
            states = {node.name: str(node.state) for node in status.nodes}
            raise BenchmarkError(f"not all nodes run: {states}", where=lab.name, fix="start them before measuring")
        return {}

    samples = [measure_call(FIRST_CALL_VARIANT, round_index, query_status, lab.name)]
    samples += [
        measure_call(LATER_CALLS_VARIANT, round_index, query_status, lab.name) for _ in range(LATER_CALLS_PER_ROUND)
    ]
    manager.close()
    return samples


def _measure_baseline_commands(lab: Lab, round_index: int) -> list[Sample]:
    """Time `true` and an empty Python program on every node.

    This gives a lower bound for any status query that has to start Python.
    """
    config = ConfigManager(lab.config_path).load()
    nodes = [get_head_node(config), *get_worker_nodes(config)]
    samples = []
    with SshPool(lambda: config.ssh) as pool:
        for variant, build_argv in (
            (NOOP_COMMAND_VARIANT, lambda _: ["true"]),
            (EMPTY_PYTHON_PROGRAM_VARIANT, lambda python: [python, "-I", "-S", "-c", "pass"]),
        ):

            def run_on_all_nodes(build_argv: Any = build_argv) -> dict[str, Any]:  # noqa: ANN401
                results = map_in_parallel(
                    nodes,
                    lambda node: pool.run(node.target, build_argv(node.spec["pythons"][0])),
                    config.ssh.max_connections,
                )
                for node, result in results:
                    if isinstance(result, SageError):
                        raise result
                    if result.returncode:
                        raise BenchmarkError(result.stderr, where=node.name, fix="run it by hand there")
                return {}

            run_on_all_nodes()  # opens the connections
            samples += [
                measure_call(variant, round_index, run_on_all_nodes, lab.name) for _ in range(LATER_CALLS_PER_ROUND)
            ]
    return samples
