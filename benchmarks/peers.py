"""Builds the result tables of four benchmarks: `ray up`, deployment, scaling and command start-up."""

from __future__ import annotations

from typing import Any

from rich.table import Table

from benchmarks.deployment import MANAGER_VARIANT, RSYNC_VARIANT, TUNED_RSYNC_VARIANT
from benchmarks.ray_up import RAY_UP_VARIANT
from benchmarks.samples import Sample, format_ratio, format_sample_times

Measurements = dict[str, Any]
MIB = 1 << 20


def build_ray_up_table(measurements: Measurements) -> Table:
    """Build a table that compares the start and stop times of sage-cluster and Ray's launcher."""
    columns = ("workers", "what", "manager s", "ray up / ray down s", "ray up / manager")
    table = Table(*columns, title="start and stop compared with Ray's launcher", title_justify="left")
    measurement = measurements.get("ray-up", {})
    samples = [Sample.from_dict(sample) for sample in measurement.get("samples", [])]
    for operation in ("start", "stop") if samples else ():
        variants = f"{MANAGER_VARIANT} {operation}", f"{RAY_UP_VARIANT} {operation}"
        manager_time_cell, launcher_time_cell = (format_sample_times(samples, variant) for variant in variants)
        table.add_row(
            str(measurement["workers"]),
            operation,
            manager_time_cell,
            launcher_time_cell,
            format_ratio(samples, variants[1], variants[0]),
        )
    return table


def build_deployments_table(measurements: Measurements) -> Table:
    """Build a table that compares the deployment times of sage-cluster and rsync."""
    columns = ("workers", "MB", "memory MiB", "case", "manager s", "manager / rsync", "manager / tuned rsync")
    table = Table(*columns, title="deployment compared with rsync", title_justify="left")
    for measurement in (value for name, value in measurements.items() if name.startswith("deployment")):
        samples = [Sample.from_dict(sample) for sample in measurement.get("samples", [])]
        memory_cell = f"{measurement['memory'] / MIB:.0f}" if "memory" in measurement else "-"
        for case in measurement.get("cases", []):
            variant, project_size_cell = f"{MANAGER_VARIANT} {case}", f"{measurement['bytes'] / 1e6:.0f}"
            ratios = (
                format_ratio(samples, variant, f"{rsync_variant} {case}")
                for rsync_variant in (RSYNC_VARIANT, TUNED_RSYNC_VARIANT)
            )
            table.add_row(
                str(measurement["workers"]),
                project_size_cell,
                memory_cell,
                case,
                format_sample_times(samples, variant),
                *ratios,
            )
    return table


def build_scale_table(measurements: Measurements) -> Table:
    """Build a table of each operation's time and resource usage for each number of simulated nodes."""
    columns = ("operation", "workers", "wall s", "CPU-s", "memory MiB", "threads", "open files", "cores while watching")
    table = Table(*columns, title="scaling with simulated nodes", title_justify="left")
    for row in measurements.get("scale", {}).get("rows", []):
        monitoring_cpu_cell = f"{row['watch_cores']:.2f}" if "watch_cores" in row else "-"
        metric_cells = [f"{row['seconds']:.2f}", f"{row['cpu']:.2f}", f"{row['memory'] / MIB:.0f}"]
        table.add_row(
            row["operation"],
            str(row["workers"]),
            *metric_cells,
            str(row["threads"]),
            str(row["files"]),
            monitoring_cpu_cell,
        )
    return table


def build_cli_startup_table(measurements: Measurements) -> Table:
    """Build a table of the commands' start-up times."""
    columns = ("command", "CPU seconds", "to `import click`")
    table = Table(*columns, title="command start-up time", title_justify="left")
    for row in measurements.get("commands", {}).get("rows", []):
        table.add_row(row["command"], f"{row['cpu']:.3f}", f"{row['ratio']:.2f} x")
    return table
