"""Records benchmark timings together with the CPU load, and computes statistics from them."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable, Sequence
from dataclasses import asdict, dataclass, field
from statistics import median
from typing import Any

from benchmarks.cpu import MAX_BACKGROUND_LOAD_CORES, CpuUsage, read_own_cpu_seconds
from benchmarks.errors import BenchmarkError
from sage_cluster import SageError
from sage_lab import LabError


@dataclass(frozen=True)
class Sample:
    """One timed run. The field ``way`` names the measured variant, such as "manager" or "rsync fresh".

    ``seconds`` is the wall time, which is meaningless if ``error`` is set. ``client_cpu`` and ``lab_cpu`` are the CPU
    seconds of this process with its children, and of the lab's nodes. ``others_cores`` is the average number of cores
    that other programs used, and ``load`` the one-minute load average before the run.
    """

    way: str
    round: int
    seconds: float
    client_cpu: float = 0.0
    lab_cpu: float = 0.0
    others_cores: float = 0.0
    load: float = 0.0
    details: dict[str, Any] = field(default_factory=dict)
    error: str = ""

    @property
    def has_background_load(self) -> bool:
        """Whether other programs used enough CPU to make the timing unreliable."""
        return self.others_cores > MAX_BACKGROUND_LOAD_CORES

    def to_dict(self) -> dict[str, Any]:
        """Return the sample as a JSON-serializable dictionary. The key ``disturbed`` holds `has_background_load`."""
        return {**asdict(self), "disturbed": self.has_background_load}

    @classmethod
    def from_dict(cls, content: dict[str, Any]) -> Sample:
        """Rebuild a sample from the result of `to_dict`."""
        return cls(**{key: value for key, value in content.items() if key != "disturbed"})


def measure_call(
    variant: str,
    round_index: int,
    function: Callable[[], dict[str, Any]],
    lab_name: str = "",
    *,
    include_children: bool = False,
) -> Sample:
    """Call ``function`` once, and return its timing as a Sample.

    The function's result is stored in `Sample.details`. If the function raises BenchmarkError, SageError or LabError,
    the message is stored in `Sample.error`. If ``include_children`` is true, the CPU time of child processes does not
    count as background load.
    """
    load_average = os.getloadavg()[0]
    details: dict[str, Any] = {}
    error = ""
    usage_before = CpuUsage.now(lab_name, include_children=include_children)
    cpu_seconds_before = read_own_cpu_seconds()
    started_at = time.monotonic()
    try:
        details = function()
    except (BenchmarkError, SageError, LabError) as problem:
        error = str(problem)
    seconds, client_cpu_seconds = time.monotonic() - started_at, read_own_cpu_seconds() - cpu_seconds_before
    usage_after = CpuUsage.now(lab_name, include_children=include_children)
    return Sample(
        variant,
        round_index,
        seconds,
        client_cpu_seconds,
        usage_after.lab_cpu_seconds - usage_before.lab_cpu_seconds,
        usage_after.background_load_since(usage_before),
        load_average,
        details,
        error,
    )


def select_successful_samples(samples: Iterable[Sample], variant: str) -> list[Sample]:
    """Return the samples labelled ``variant`` that have no error, in their original order.

    Samples that were taken while other programs were using the CPU are included.
    """
    return [sample for sample in samples if sample.way == variant and not sample.error]


def select_reliable_samples(samples: Iterable[Sample], variant: str) -> list[Sample]:
    """Return the samples labelled ``variant`` that have no error and were taken on an otherwise idle machine."""
    return [sample for sample in select_successful_samples(samples, variant) if not sample.has_background_load]


def compute_median_seconds(samples: Sequence[Sample], variant: str) -> float | None:
    """Return the median wall time of the samples labelled ``variant``.

    Samples that failed or were taken under background load are ignored. Return None if no sample remains.
    """
    values = [sample.seconds for sample in select_reliable_samples(samples, variant)]
    return median(values) if values else None


def compute_time_ratios(samples: Sequence[Sample], variant: str, baseline_variant: str) -> list[float]:
    """Return the wall time of ``variant`` divided by that of ``baseline_variant``, for each benchmark round.

    A round counts only if both variants succeeded without background load.
    """
    baseline_seconds_by_round = {
        sample.round: sample.seconds for sample in select_reliable_samples(samples, baseline_variant)
    }
    return [
        variant_sample.seconds / baseline_seconds_by_round[variant_sample.round]
        for variant_sample in select_reliable_samples(samples, variant)
        if variant_sample.round in baseline_seconds_by_round
    ]


def format_sample_times(samples: Sequence[Sample], variant: str) -> str:
    """Format the median and individual times of the samples labelled ``variant``.

    An example is ``1.20 (1.10, 1.30, 2.50*), 1 failed``. An asterisk marks a time that was measured under background
    load. Such times are left out of the median.
    """
    median_time = compute_median_seconds(samples, variant)
    failure_count = sum(1 for sample in samples if sample.way == variant and sample.error)
    values = ", ".join(
        f"{successful_sample.seconds:.2f}{'*' if successful_sample.has_background_load else ''}"
        for successful_sample in select_successful_samples(samples, variant)
    )
    text = "-" if median_time is None else f"{median_time:.2f}"
    text = f"{text} ({values})" if values else text
    return f"{text}, {failure_count} failed" if failure_count else text


def format_ratio(samples: Sequence[Sample], variant: str, baseline_variant: str) -> str:
    """Format how long ``variant`` took relative to ``baseline_variant``, as in ``1.20 x (1.10 to 1.30, n=6)``.

    The text gives the median ratio, then the min and max ratios and the number of rounds. These show how reliable the
    median is.
    """
    values = compute_time_ratios(samples, variant, baseline_variant)
    if not values:
        return "-"
    return f"{median(values):.2f} x ({min(values):.2f} to {max(values):.2f}, n={len(values)})"


def count_rounds_without_background_load(samples: Sequence[Sample]) -> int:
    """Count the rounds that ran entirely on an otherwise idle machine, whether they succeeded or failed."""
    rounds = {sample.round for sample in samples}
    return len(rounds - {sample.round for sample in samples if sample.has_background_load})


def order_variants_for_round(variants: Sequence[str], round_index: int) -> list[str]:
    """Return the variants in the order in which this round should run them.

    The order is reversed in odd-numbered rounds, so that no variant always runs first.
    """
    return list(variants) if round_index % 2 == 0 else list(reversed(variants))
