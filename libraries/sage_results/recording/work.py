"""The statistics of a workload during a test, as the report shows them."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class WorkFigures:
    """One workload, from its ``begin`` to its ``end`` in seconds on the monotonic clock.

    ``rates`` are the answers in each second. ``before``, ``during`` and ``after`` are their medians before the first
    fault, from then until recovery, and after recovery; None if there was no such period. ``stall`` is the longest wait
    for an answer or, after a failure, for another answer with the same key; it began at ``stalled``. ``back`` is the
    number of seconds from the fault until the rate stayed at 90 % of its earlier level. ``lost`` counts unanswered
    requests that Ray could have retried. ``met`` describes the faults during the workload.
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
