"""Measures the commands `sage-lab up` and `sage-lab down`."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.cpu import measure_background_load, wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log
from benchmarks.samples import Sample, measure_call, order_variants_for_round

COMMAND_TIMEOUT_SECONDS = 120.0


def measure_lab_up_and_down(lab_name_prefix: str, worker_counts: list[int], repeat: int) -> dict[str, Any]:
    """Time `sage-lab up` and `sage-lab down` for each worker count in ``worker_counts``, ``repeat`` times.

    Each sample is labelled with the command and the total number of nodes, for example "up 4".
    """
    samples: list[Sample] = []
    for round_index in range(repeat):
        for worker_count in order_variants_for_round(
            [str(worker_count) for worker_count in worker_counts], round_index
        ):
            node_count = int(worker_count) + 1
            lab_name = f"{lab_name_prefix}-{worker_count}"
            background_load_before = wait_for_idle_cpu()
            start_lab = partial(_run_sage_lab, "up", "--workers", worker_count, "--name", lab_name)
            stop_lab = partial(_run_sage_lab, "down", "--name", lab_name)
            new_samples = [
                measure_call(f"up {node_count}", round_index, start_lab),
                measure_call(f"down {node_count}", round_index, stop_lab),
            ]
            # Measure the background load before and after the commands. It cannot be measured while they run, because
            # they are too short and cause too much kernel work.
            background_cpu_load = max(background_load_before, measure_background_load())
            samples += [replace(sample, others_cores=background_cpu_load) for sample in new_samples]
            for sample in samples[-2:]:
                log(f"lab, round {round_index + 1}, {sample.way} nodes: {sample.seconds:.2f} s")
    return {
        "nodes": [worker_count + 1 for worker_count in worker_counts],
        "samples": [sample.to_dict() for sample in samples],
    }


def _run_sage_lab(*arguments: str) -> dict[str, Any]:
    program = str(Path(sys.prefix) / "bin" / "sage-lab")
    result = subprocess.run(
        [program, *arguments], capture_output=True, text=True, timeout=COMMAND_TIMEOUT_SECONDS, check=False
    )
    if result.returncode:
        raise BenchmarkError(result.stderr.strip(), where=f"sage-lab {arguments[0]}", fix="sage-lab doctor")
    return {"output": result.stdout.splitlines()}
