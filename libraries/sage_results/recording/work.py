"""The statistics of a workload during a test, as the report shows them."""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from typing import Self


def format_latency(seconds: float) -> str:
    """Format a duration as "12 ms" or "4.7 s"."""
    return f"{seconds * 1000:.0f} ms" if seconds < 1 else f"{seconds:.1f} s"


@dataclass(frozen=True)
class RequestInterval:
    """The requests that were sent between two monotonic times.

    ``errors`` counts those with no answer or a wrong one. ``slowest`` is the longest latency of an answer, if any.
    """

    begin: float
    end: float
    sent: int
    errors: int
    slowest: float | None


@dataclass(frozen=True)
class Latency:
    """The median, the 99th percentile and the maximum of the seconds that answered requests took."""

    p50: float
    p99: float
    slowest: float

    @classmethod
    def from_seconds(cls, latencies: Iterable[float]) -> Self | None:
        """Compute the percentiles by the nearest-rank method. Return None if there are no latencies."""
        ordered = sorted(latencies)
        if not ordered:
            return None
        return cls(*(ordered[math.ceil(len(ordered) * percent / 100) - 1] for percent in (50, 99, 100)))

    def __str__(self) -> str:
        return ", ".join(f"{name} {format_latency(seconds)}" for name, seconds in asdict(self).items())


@dataclass(frozen=True)
class WorkloadStatistics:
    """Request statistics for one run of a workload.

    - ``begin``, ``end``: when the workload started and stopped, in seconds on the monotonic clock.
    - ``rates``: the number of answers in each second.
    - ``lost``: the number of unanswered requests that Ray could have retried.
    - ``stall``: the longest wait for an answer. After a failed request, the wait lasts until the same recipient answers
      another request.
    - ``stalled``: when the longest wait began.
    - ``before``, ``during``, ``after``: the median rate before the first fault, from then until recovery, and after
      recovery. Each is None if there was no such period.
    - ``back``: the seconds from the fault until the rate permanently returned to 90 % of its earlier level.
    - ``met``: descriptions of the faults that occurred while the workload ran.
    - ``latency``: that of the answers after the warm-up. ``baseline_latency`` is that of a service's run without
      faults, or else of the requests that ended before the first fault.
    - ``intervals``: a service's latency and errors over time.
    """

    name: str
    begin: float
    end: float
    rates: tuple[int, ...]
    asked: int
    answered: int
    failed: int
    unanswered: int
    lost: int
    stall: float
    stalled: float
    before: float | None = None
    during: float | None = None
    after: float | None = None
    back: float | None = None
    met: tuple[str, ...] = ()
    latency: Latency | None = None
    baseline_latency: Latency | None = None
    intervals: tuple[RequestInterval, ...] = ()
