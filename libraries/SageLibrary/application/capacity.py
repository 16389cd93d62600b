"""Whether a service carries its requests without any fault."""

from __future__ import annotations

from statistics import median

from sage_results.recording.findings import with_advice
from SageLibrary.work.history import End, History

MAX_GROWTH = 0.1
"""Seconds of latency per second. More means that requests arrive faster than they are answered."""
MAX_FAILED = 0.02


def overload_in(history: History, rate: float) -> str:
    """Describe the overload that these requests show, with advice; empty if there is none."""
    requests = sorted(history.requests, key=lambda one: one.asked)
    failed = [one for one in requests if one.end is not End.ANSWERED]
    third = max(len(requests) // 3, 1)
    first, last = (median(one.ended - one.asked for one in part) for part in (requests[:third], requests[-third:]))
    apart = requests[-third].asked - requests[0].asked
    if len(failed) > MAX_FAILED * len(requests):
        symptom = f"{len(failed)} of {len(requests)} failed with {failed[0].error or 'no answer'}"
    elif last - first > MAX_GROWTH * apart:
        symptom = f"the latency grew from {first:.1f} s to {last:.1f} s"
    else:
        return ""
    carried = (len(requests) - len(failed)) / (max(one.ended for one in requests) - requests[0].asked)
    return with_advice(
        f"without any fault, the service cannot carry {rate:g} requests a second on this lab: {symptom}",
        f"leave room for a lost replica with rate={float(f'{max(min(carried, rate) / 3, 0.1):.1g}'):g}",
    )
