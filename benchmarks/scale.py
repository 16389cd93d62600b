"""Checks that `start`, `status` and the supervisor scale at most linearly with the number of simulated nodes."""

from __future__ import annotations

from itertools import pairwise
from typing import Any

from benchmarks.cpu import CpuUsage
from benchmarks.errors import BenchmarkError
from benchmarks.lab import log, run_in_subprocess
from benchmarks.simulation.nodes import simulated_nodes

OPERATIONS = ("start", "status", "supervise")
WORKER_COUNTS = (10, 100, 1000)
LINEAR_GROWTH_METRICS = ("cpu", "watch_cores", "memory", "threads", "files")
"""The metrics that must grow at most linearly with the number of nodes.

Wall time is excluded because other programs affect it. ``cpu_next`` (the CPU time of a repeated status call) is
excluded because it is only 0.02 s for ten nodes, which is less than the noise between runs.
"""
EXEMPT_OPERATION_AND_METRIC = ("supervise", "cpu")
"""The operation and metric that are exempt from the check for linear growth.

During start-up, the supervisor already watches some nodes while it logs in to the rest.
"""
GROWTH_TOLERANCE_FACTOR = 1.25
"""The factor by which a metric may exceed linear growth. Identical runs vary this much on a shared machine."""
MEASUREMENT_MODULE = "benchmarks.scale_client"
MEASUREMENT_TIMEOUT_SECONDS = 900.0


def measure_scale(worker_counts: list[int]) -> dict[str, Any]:
    """Measure start, status and supervision for each worker count in ``worker_counts``, each in a separate process.

    Returns a dictionary. Its "rows" entry has the operation, worker count and metrics of each measurement. Its "faster"
    entry lists the metrics that grew faster than the number of nodes, and "error" describes any failed measurements.
    """
    rows: list[dict[str, Any]] = []
    errors = []
    for worker_count in worker_counts:
        with simulated_nodes(worker_count) as config:
            for operation in OPERATIONS:
                usage_before = CpuUsage.now(include_children=True)
                try:
                    metrics = run_in_subprocess(
                        str(config.path),
                        operation,
                        timeout_seconds=MEASUREMENT_TIMEOUT_SECONDS,
                        module=MEASUREMENT_MODULE,
                    )
                except BenchmarkError as error:  # continue with the other measurements
                    errors.append(f"{operation}, {worker_count} workers: {error}")
                    continue
                rows.append({"operation": operation, "workers": worker_count, **metrics})
                rows[-1]["load"] = CpuUsage.now(include_children=True).background_load_since(usage_before)
                log(
                    f"scale, {operation}, {worker_count} workers: {rows[-1]['seconds']:.2f} s, "
                    f"{rows[-1]['cpu']:.2f} CPU-s"
                )
    return {"sizes": worker_counts, "rows": rows, "faster": find_superlinear_growth(rows), "error": "\n".join(errors)}


def find_superlinear_growth(rows: list[dict[str, Any]]) -> list[str]:
    """Return a message for each metric that grew faster than the worker count from one cluster size to the next."""
    violations = []
    for operation in OPERATIONS:
        operation_rows = [row for row in rows if row["operation"] == operation]
        for smaller_row, larger_row in pairwise(operation_rows):
            worker_count_ratio = larger_row["workers"] / smaller_row["workers"]
            for metric in LINEAR_GROWTH_METRICS:
                if (operation, metric) == EXEMPT_OPERATION_AND_METRIC:
                    continue
                if (
                    metric in smaller_row
                    and larger_row[metric] > smaller_row[metric] * worker_count_ratio * GROWTH_TOLERANCE_FACTOR
                ):
                    violations.append(
                        f"{operation}, {metric}: {smaller_row[metric]:.4g} with {smaller_row['workers']} workers, "
                        f"{larger_row[metric]:.4g} with {larger_row['workers']}"
                    )
    return violations
