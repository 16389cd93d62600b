"""Plots the results of the scaling benchmark and of the comparisons with other tools.

`python -m benchmarks.plot FILE.json... DIRECTORY` writes scale.svg and peers.svg. If several files contain the same
measurement, the last file is used.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import matplotlib as mpl
from matplotlib.figure import Figure

from benchmarks.deployment import MANAGER_VARIANT, RSYNC_VARIANT
from benchmarks.fanout import PYTHON_CLIENT_NAMES
from benchmarks.ray_up import RAY_UP_VARIANT
from benchmarks.samples import Sample, compute_time_ratios

METRIC_PANELS = (
    ("cpu", "CPU seconds", 1.0),
    ("memory", "memory, MiB", 1 / (1 << 20)),
    ("threads", "threads", 1.0),
    ("files", "open files", 1.0),
)


def plot_scale(measurement: dict[str, Any], svg_path: Path) -> None:
    """Plot each metric against the number of workers, on log-log axes. The grey line shows linear growth."""
    figure = Figure(figsize=(11, 3.2), layout="constrained")
    for axes, (metric_key, label, unit_conversion_factor) in zip(
        figure.subplots(1, len(METRIC_PANELS)), METRIC_PANELS, strict=True
    ):
        for operation in sorted({row["operation"] for row in measurement["rows"]}):
            rows = [row for row in measurement["rows"] if row["operation"] == operation]
            worker_counts = [row["workers"] for row in rows]
            axes.loglog(
                worker_counts, [row[metric_key] * unit_conversion_factor for row in rows], marker="o", label=operation
            )
        linear_growth_start_y = min(
            row[metric_key] * unit_conversion_factor
            for row in measurement["rows"]
            if row["workers"] == measurement["sizes"][0]
        )
        cluster_sizes = measurement["sizes"]
        axes.loglog(
            cluster_sizes,
            [linear_growth_start_y * cluster_size / cluster_sizes[0] for cluster_size in cluster_sizes],
            color="grey",
            linestyle=":",
            label="linear",
        )
        axes.set(xlabel="workers", title=label)
    figure.axes[0].legend(fontsize="small")
    _save_svg(figure, svg_path)


def plot_tool_comparison(measurements: dict[str, Any], svg_path: Path) -> None:
    """Plot the wall time of other tools relative to sage-cluster, with one dot per round.

    No file is written if there is no data.
    """
    rows = [(label, time_ratios) for label, time_ratios in _iter_comparisons(measurements) if time_ratios]
    if not rows:
        return
    figure = Figure(figsize=(9, 1.2 + 0.28 * len(rows)), layout="constrained")
    axes = figure.subplots()
    for position, (_, time_ratios) in enumerate(rows):
        axes.plot(time_ratios, [position] * len(time_ratios), "o", color="tab:blue", alpha=0.6)
    axes.axvline(1.0, color="grey", linestyle=":")
    axes.set(xscale="log", xlabel="the peer's wall time over ours; right of the line we are faster")
    axes.set_yticks(range(len(rows)), [label for label, _ in rows])
    axes.invert_yaxis()
    axes.xaxis.set_major_formatter("{x:g}")
    axes.xaxis.set_minor_formatter("")
    _save_svg(figure, svg_path)


def _save_svg(figure: Figure, svg_path: Path) -> None:
    """Save the figure as SVG without a date or random IDs, so that the same data always gives the same file."""
    mpl.rcParams["svg.hashsalt"] = svg_path.stem
    figure.savefig(svg_path, metadata={"Date": None, "Creator": None})


def _iter_comparisons(measurements: dict[str, Any]) -> Iterator[tuple[str, list[float]]]:
    """Yield a (label, ratios) pair for each comparison. A ratio is another tool's time divided by sage-cluster's."""
    sage_client, *other_clients = PYTHON_CLIENT_NAMES
    fanout_results = measurements.get("fanout", {})
    for case in fanout_results.get("cases", ()):
        for name in fanout_results.get("clients", other_clients):
            if name != sage_client:
                yield (
                    f"{name}, {case}",
                    _time_ratios_from_measurement(fanout_results, f"{name} {case}", f"{sage_client} {case}"),
                )
    ray_up_results = measurements.get("ray-up", {})
    for operation in ("start", "stop"):
        yield (
            f"{RAY_UP_VARIANT}, {operation}",
            _time_ratios_from_measurement(
                ray_up_results, f"{RAY_UP_VARIANT} {operation}", f"{MANAGER_VARIANT} {operation}"
            ),
        )
    deployment_results = measurements.get("deployment", {})
    for case in deployment_results.get("cases", ()):
        yield (
            f"{RSYNC_VARIANT}, {case}",
            _time_ratios_from_measurement(deployment_results, f"{RSYNC_VARIANT} {case}", f"{MANAGER_VARIANT} {case}"),
        )


def _time_ratios_from_measurement(measurement: dict[str, Any], variant: str, baseline: str) -> list[float]:
    return compute_time_ratios(
        [Sample.from_dict(sample) for sample in measurement.get("samples", ())], variant, baseline
    )


if __name__ == "__main__":
    *files, directory = map(Path, sys.argv[1:])
    merged_measurements: dict[str, Any] = {}
    for file in files:
        merged_measurements |= json.loads(file.read_text(encoding="utf-8"))["measurements"]
    if "scale" in merged_measurements:
        plot_scale(merged_measurements["scale"], directory / "scale.svg")
    plot_tool_comparison(merged_measurements, directory / "peers.svg")
