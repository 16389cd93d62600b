"""Compares starts, repairs and rolls with those of another checkout, on nodes that have a deployed project."""

from __future__ import annotations

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.cpu import wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, temporary_lab
from benchmarks.ray_cluster import wait_for_all_nodes_alive
from benchmarks.repair import WORKER_COUNT, run_until_node_rejoins
from benchmarks.samples import Sample, format_ratio, measure_call, order_variants_for_round
from sage_cluster import ClusterManager, ConfigManager

ROOT = Path(__file__).parents[1]


def compare_with_checkout(lab_name: str, checkout: Path, repeat: int) -> dict[str, Any]:
    """Time a start, a killed raylet until it is ALIVE, and a roll, with both checkouts. Raises BenchmarkError."""
    roots = {"this": ROOT, "other": checkout.absolute()}
    samples: dict[str, list[Sample]] = {"start": [], "repair": [], "roll": []}
    with (
        temporary_lab(lab_name, WORKER_COUNT) as lab,
        closing(ClusterManager(ConfigManager(lab.config_path))) as manager,
        ThreadPoolExecutor(max_workers=1) as executor,
    ):

        def run(variant: str, *words: str) -> dict[str, Any]:
            argv = [sys.executable, "-m", "sage_cluster.cli", "--config", str(lab.config_path), "--wait", "60", *words]
            environ = {**os.environ, "PYTHONPATH": str(roots[variant] / "libraries")}
            result = subprocess.run(argv, env=environ, capture_output=True, text=True, check=False)
            if result.returncode:
                raise BenchmarkError(result.stdout + result.stderr, where=variant, fix="run it by hand")
            return {}

        kill = partial(executor.submit, lab.run, "worker-2", ["sh", "-c", "kill -KILL $(ps -C raylet -o pid=)"])
        for variant in roots:  # this also compiles both
            run(variant, "deploy", "--project", str(ROOT / "resources/jobs"))
        for index in range(repeat):
            for variant in order_variants_for_round(list(roots), index):
                try:
                    wait_for_idle_cpu(lab_name)
                    start = partial(run, variant, "start")
                    samples["start"].append(measure_call(variant, index, start, lab_name, include_children=True))
                    ids = {row["node_id"] for row in wait_for_all_nodes_alive(lab, manager.config.load())}
                    wait_for_idle_cpu(lab_name)
                    repair = partial(run_until_node_rejoins, lab, manager, kill, ids)
                    samples["repair"].append(measure_call(variant, index, repair, lab_name))
                    wait_for_idle_cpu(lab_name)
                    roll = partial(run, variant, "restart", "--rolling")
                    samples["roll"].append(measure_call(variant, index, roll, lab_name, include_children=True))
                finally:
                    run(variant, "stop", "--yes")
                log(f"round {index + 1}, {variant}: {[round(each[-1].seconds, 2) for each in samples.values()]} s")
    return {
        name: {"ratio": format_ratio(each, *roots), "samples": [sample.to_dict() for sample in each]}
        for name, each in samples.items()
    }
