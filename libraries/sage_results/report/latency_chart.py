"""Lays out a service's latency and errors on a timeline's axis. Positions are percentages of the chart's size."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from sage_results.recording.work import RequestInterval, WorkloadStatistics, format_latency

MIN_LATENCY_SECONDS = 0.001
HEADROOM = 4.0
"""The factor between the slowest answer and the top of the scale, which leaves room for a fault's name."""


@dataclass(frozen=True)
class Column:
    """The requests that were sent in one interval. ``latency`` and ``errors`` are the heights of their two bars."""

    left: float
    width: float
    latency: float
    errors: float
    tooltip: str


@dataclass(frozen=True)
class LatencyChart:
    """Columns on a logarithmic scale. ``ticks`` are (height, label), and ``normal`` is the median without faults."""

    columns: list[Column]
    ticks: list[tuple[float, str]]
    normal: tuple[float, str] | None
    error_count: int


def build_latency_chart(
    workloads: Sequence[WorkloadStatistics], to_position: Callable[[float], float], format_time: Callable[[float], str]
) -> LatencyChart | None:
    """Return the chart of these workloads, or None if none of them has recorded its requests over time."""
    if not (intervals := [interval for workload in workloads for interval in workload.intervals]):
        return None
    normals = [workload.baseline_latency.p50 for workload in workloads if workload.baseline_latency][:1]
    latencies = [*normals, *(one.slowest for one in intervals if one.slowest is not None)]
    bottom = math.log10(max(min(latencies, default=0), MIN_LATENCY_SECONDS) / 2)
    top = math.log10(max([1.0, *latencies]) * HEADROOM)
    bottom = min(bottom, top - 2)  # at least two ticks

    def to_height(seconds: float) -> float:
        return 100 * (math.log10(max(seconds, MIN_LATENCY_SECONDS)) - bottom) / (top - bottom)

    columns = [
        Column(
            to_position(one.begin),
            to_position(one.end) - to_position(one.begin),
            0.0 if one.slowest is None else to_height(one.slowest),
            100 * one.errors / one.sent,
            f"{format_time(one.begin)}: {_describe_interval(one)}",
        )
        for one in intervals
    ]
    powers = [10.0**exponent for exponent in range(math.ceil(bottom), math.floor(top) + 1)]
    return LatencyChart(
        columns,
        [(to_height(seconds), format_latency(seconds).replace(".0 ", " ")) for seconds in powers],
        (to_height(normals[0]), format_latency(normals[0])) if normals else None,
        sum(one.errors for one in intervals),
    )


def _describe_interval(interval: RequestInterval) -> str:
    slowest = "" if interval.slowest is None else f", slowest answer {format_latency(interval.slowest)}"
    return f"{interval.sent} sent, {interval.errors} failed or wrong{slowest}"
