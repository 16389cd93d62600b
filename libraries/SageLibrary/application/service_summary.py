"""Describes a row that a service has passed."""

from __future__ import annotations

import math
from collections.abc import Sequence

from SageLibrary.application.request_mix import RequestMix
from SageLibrary.work import writes
from SageLibrary.work.history import End, History
from SageLibrary.work.judge import Judgement


def describe(mix: RequestMix, judgements: Sequence[Judgement]) -> str:
    """Summarise the requests, writes and upgrade of a row, which has a judgement for each injection."""
    figures = [one for judgement in judgements for one in judgement.figures]
    patterns = [template.pattern for template in mix.templates]
    statuses = " or ".join(sorted({str(one.status) for one in patterns}))
    how = "answered correctly" if any(one.expect for one in patterns) else f"got status {statuses}"
    counts = " and ".join(f"{one.answered} of {one.asked}" for one in figures)
    parts = [f"{counts} requests {how}, longest gap {max(one.stall for one in figures):.1f} s"]
    last = judgements[-1].history
    if not last.faults:
        parts.append(_latency(last))
    if written := [write for judgement in judgements for write in judgement.history.writes]:
        parts.append(writes.summary(written))
    if math.isfinite(last.upgrade_ended):
        parts.append(f"upgraded in {last.upgrade_ended - last.upgrade_began:.1f} s")
        if all(one.expect == one.expect_upgraded for one in patterns):
            parts.append("no request tells the versions apart")
    return "; ".join(parts)


def _latency(history: History) -> str:
    times = sorted(one.ended - one.asked for one in history.requests if one.end is End.ANSWERED)
    return ", ".join(f"p{rank} {times[math.ceil(len(times) * rank / 100) - 1] * 1000:.0f} ms" for rank in (50, 99))
