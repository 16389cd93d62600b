"""Measures the time from `sage-test try` to its first checked answer, on a new lab and on a warm one after an edit."""

from __future__ import annotations

import compileall
import os
import subprocess
import sys
import time
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from benchmarks.cpu import measure_background_load, wait_for_idle_cpu
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log
from benchmarks.samples import format_ratio, measure_call
from sage_lab import sweep
from sage_results.report.summary import read_robot_output
from SageLibrary.application.services.deployment import FIRST_ANSWER_MESSAGE

SERVICE = """
from ray import serve

@serve.deployment(num_replicas=2, max_replicas_per_node=1)
class Prices:
    def __call__(self, request):
        return {{"price": {price} * int(request.query_params["item"])}}

app = Prices.bind()
"""
MAX_RATIO = 0.35
RUN_TIMEOUT_SECONDS = 600.0


def measure_warm_try(lab_name: str, repeat: int) -> dict[str, Any]:
    """Try the tutorial's service, edit its answer, and try it again. A sample's details have the whole run's time."""
    compileall.compile_dir(Path(__file__).parents[1] / "libraries", quiet=1)  # as an installation does
    samples = []
    for round_index in range(repeat):
        with TemporaryDirectory() as directory:
            try:
                for variant, price in (("cold", 14), ("warm", 15)):
                    load_before = wait_for_idle_cpu(lab_name)
                    run = partial(_try_service, lab_name, Path(directory), price)
                    sample = measure_call(variant, round_index, run, lab_name)
                    # During the run, its commands on the nodes count both as children and as the lab's.
                    load = max(load_before, measure_background_load(lab_name))
                    seconds = sample.details.get("first_answer", sample.seconds)
                    samples.append(replace(sample, seconds=seconds, others_cores=load))
                    log(f"try, round {round_index + 1}, {variant}: {sample.error or f'{samples[-1].seconds:.1f} s'}")
            finally:
                sweep(lab_name)
    return {
        "ratio": format_ratio(samples, "warm", "cold"),
        "target": f"at most {MAX_RATIO} x",
        "samples": [sample.to_dict() for sample in samples],
    }


def _try_service(lab_name: str, directory: Path, price: int) -> dict[str, Any]:
    (directory / "shop.py").write_text(SERVICE.format(price=price), encoding="utf-8")
    options = ["--ask", "GET /?item=3", "--expect", str(3 * price), "--fault", "no fault", "--lasting", "1 s", "--warm"]
    started_at = time.time()
    result = subprocess.run(
        [sys.executable, "-m", "sage_test.running.cli", "try", "shop.py", *options],
        cwd=directory,
        env={**os.environ, "SAGE_LAB": lab_name},
        capture_output=True,
        text=True,
        timeout=RUN_TIMEOUT_SECONDS,
        check=False,
    )
    whole_seconds = time.time() - started_at
    if result.returncode:
        raise BenchmarkError((result.stdout + result.stderr)[-2000:], where="sage-test try", fix="sage-lab doctor")
    setup = read_robot_output(directory / "results/try/output.xml").suite.setup
    answered_at = next(one.timestamp for one in setup.body[-1].messages if one.message == FIRST_ANSWER_MESSAGE)
    return {"first_answer": answered_at.timestamp() - started_at, "whole_run": whole_seconds}
