"""The statistics of a workload during a test, as the report shows them."""

from __future__ import annotations

from dataclasses import dataclass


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
