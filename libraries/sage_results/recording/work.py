"""What a workload did beside a test, in figures: what a page shows of it."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class WorkFigures:
    """One workload, from its ``begin`` to its ``end`` in seconds on the monotonic clock.

    ``rates`` are the answers in each second; ``before``, ``during`` and ``after`` the medians of those before the first
    fault, until all was well again, and from then on, None where there was no such time. ``stall`` is the longest wait,
    from ``stalled`` on, for an answer, or after a failure for another one about the same. ``back`` is how many seconds
    after the fault the rate was 90 % of what it had been, for good. ``lost`` is what Ray might have executed again and
    was not answered, ``met`` the faults of that time, in words.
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
