"""Detects leaks by sampling the resource use of the nodes and of the local processes that manage them.

Growth is estimated from the slope across many samples. The measurements are noisy, so comparing only the first and last
sample would be unreliable.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import combinations
from statistics import median

import psutil

from sage_cluster.nodes.spec import MAX_SESSIONS_WITH_SAVED_LOGS
from sage_lab import Lab
from sage_results.recording.verdict import InconclusiveError

WARM_UP_SAMPLE_FRACTION = 0.25
"""The fraction of early samples to ignore, because caches and pools fill at first."""
MIN_SAMPLES = 6
"""The minimum number of samples for a meaningful slope."""
MIB = 1024.0**2

MetricSamples = Sequence[tuple[float, Mapping[str, float]]]
"""A sequence of ``(monotonic time, values)`` pairs, where the values are keyed by metric name."""


@dataclass(frozen=True)
class GrowthLimit:
    """The amount by which a metric may grow during a run.

    The limit is an absolute amount or a fraction of the initial value, whichever is larger.
    """

    absolute_increase: float
    fraction_of_initial: float = 0.0

    def compute_allowed_increase(self, initial_value: float) -> float:
        return max(self.absolute_increase, self.fraction_of_initial * initial_value)


PROCESS_GROWTH_LIMITS = {
    "threads": GrowthLimit(2.0),
    "file descriptors": GrowthLimit(2.0),
    "connections": GrowthLimit(2.0),
    "memory, MiB": GrowthLimit(8.0, 0.1),
}
NODE_GROWTH_LIMITS = {
    "processes on the nodes": GrowthLimit(2.0, 0.05),
    "files on the nodes": GrowthLimit(5.0, 0.05),
    "past sessions with logs beyond those that are kept": GrowthLimit(0.0),
}
"""The growth limits for the node metrics. Old session logs count only if they exceed a node's retention limit."""
SAMPLING_TIMEOUT_SECONDS = 30.0
COUNT_PROCESSES_AND_FILES_SCRIPT = """
ls -d /proc/[0-9]* | wc -l
find /tmp $(mountpoint -q /tmp/ray && echo /tmp/ray) /var/tmp /dev/shm /run /home /var/lib \\
    -xdev -type f -not -path '*/logs/*' 2>/dev/null | wc -l
"""
"""A shell script that counts a node's processes and files.

/tmp/ray is listed explicitly if it is a separate disk, as on a virtual machine, because ``-xdev`` would skip it.
"""
COUNT_SAVED_SESSIONS_COMMAND = "find {log_dir} -mindepth 2 -maxdepth 2 -name 'session_*' 2>/dev/null | wc -l"
"""A shell command that counts the saved session logs.

It must run as the cluster's user, because ``log_dir`` may start with ``~``.
"""


def get_growth_limits(process_names: Iterable[str]) -> dict[str, GrowthLimit]:
    """Return how much each resource metric may grow. The metrics cover the nodes and the named local processes."""
    return {
        f"{metric} of the {name}": growth_limit
        for name in process_names
        for metric, growth_limit in PROCESS_GROWTH_LIMITS.items()
    } | NODE_GROWTH_LIMITS


def sample_resource_usage(lab: Lab, processes: Mapping[str, psutil.Process], log_dir: str) -> dict[str, float]:
    """Measure the current resource use of the given processes and of all nodes.

    ``processes`` is keyed by name. ``log_dir`` is the directory in which the nodes keep old session logs. Raises
    LabError if a node is unreachable, and AssertionError if a process has exited.
    """
    metrics: dict[str, float] = {}
    for name, process in processes.items():
        try:
            values = _sample_process(process)
        except psutil.NoSuchProcess as error:
            raise AssertionError(f"the {name}, process {process.pid}, has exited, should still be running") from error
        metrics |= {
            f"{metric} of the {name}": float(value) for metric, value in zip(PROCESS_GROWTH_LIMITS, values, strict=True)
        }
    node_names = [node.name for node in lab.nodes]
    with ThreadPoolExecutor(max_workers=len(node_names)) as executor:
        metric_values_per_node = list(executor.map(lambda name: _sample_node(lab, name, log_dir), node_names))
    return metrics | dict(zip(NODE_GROWTH_LIMITS, map(sum, zip(*metric_values_per_node, strict=True)), strict=True))


def _sample_process(process: psutil.Process) -> tuple[float, ...]:
    with process.oneshot():
        connection_count, memory_mib = len(process.net_connections()), process.memory_info().rss / MIB
        return process.num_threads(), process.num_fds(), connection_count, memory_mib


def _sample_node(lab: Lab, node: str, log_dir: str) -> list[float]:
    count_script_result = lab.run(
        node, ["sh", "-c", COUNT_PROCESSES_AND_FILES_SCRIPT], timeout=SAMPLING_TIMEOUT_SECONDS
    )
    quoted_log_dir = shlex.quote(log_dir).replace("'~/", "~/'", 1)  # lets the shell expand the tilde
    session_count_result = lab.run(
        node,
        ["sh", "-c", COUNT_SAVED_SESSIONS_COMMAND.format(log_dir=quoted_log_dir)],
        user="sage",
        timeout=SAMPLING_TIMEOUT_SECONDS,
    )
    return [
        *map(float, count_script_result.stdout.split()),
        max(0.0, float(session_count_result.stdout) - MAX_SESSIONS_WITH_SAVED_LOGS),
    ]


@dataclass(frozen=True)
class MetricTrend:
    """The growth of one resource metric, such as memory use, during a run. Samples from the warm-up are excluded.

    ``estimated_increase`` is the growth rate multiplied by the time that the samples span. ``allowed_increase`` is the
    largest increase that does not count as a leak.
    """

    name: str
    first_value: float
    last_value: float
    min_value: float
    max_value: float
    estimated_increase: float
    allowed_increase: float

    @property
    def exceeds_limit(self) -> bool:
        """Whether the metric grew by more than ``allowed_increase``, which indicates a leak."""
        return self.estimated_increase > self.allowed_increase


def compute_metric_trends(samples: MetricSamples, growth_limits: Mapping[str, GrowthLimit]) -> list[MetricTrend]:
    """Return the growth of each metric that ``growth_limits`` names, in the same order.

    Raises InconclusiveError if there are too few samples, and KeyError if a sample lacks a metric.
    """
    samples_after_warm_up = samples[int(len(samples) * WARM_UP_SAMPLE_FRACTION) :]
    if len(samples_after_warm_up) < MIN_SAMPLES:
        raise InconclusiveError(
            f"the samples after the warm-up were {len(samples_after_warm_up)}, "
            f"should be {MIN_SAMPLES} or more: soak longer"
        )
    trends = []
    for name, growth_limit in growth_limits.items():
        points = [(timestamp, values[name]) for timestamp, values in samples_after_warm_up]
        values = [value for _, value in points]
        estimated_increase = estimate_slope(points) * (points[-1][0] - points[0][0])
        allowed_increase = growth_limit.compute_allowed_increase(values[0])
        trends.append(
            MetricTrend(name, values[0], values[-1], min(values), max(values), estimated_increase, allowed_increase)
        )
    return trends


def estimate_slope(points: Sequence[tuple[float, float]]) -> float:
    """Estimate the slope of a series with the Theil-Sen method, which is robust against outliers.

    The result is the median of the slopes between all pairs of points.
    """
    return median((y2 - y1) / (x2 - x1) for (x1, y1), (x2, y2) in combinations(points, 2) if x2 > x1)
