"""Faults of a node's clock."""

from __future__ import annotations

import time

from sage_lab.faults.kinds import Family, Kind, Option, Plan
from sage_lab.faults.means import OnNodeInjector
from sage_lab.faults.on_node.clock_faults import ClockJump, DriftingClock
from sage_lab.lab import Lab
from sage_lab.providers import Capability

_MIN_FRACTION_OF_REQUESTED_OFFSET = 0.5


def _why_clock_not_shifted(lab: Lab, node: str, plan: Plan) -> str:
    """Return an error message unless the node's clock is off by at least half of the requested offset."""
    started_at = time.time()
    result = lab.run(node, ["date", "+%s.%N"])
    offset_seconds = float(result.stdout) - (started_at + time.time()) / 2
    is_shifted = offset_seconds / plan["seconds"] >= _MIN_FRACTION_OF_REQUESTED_OFFSET
    return "" if is_shifted else f"its clock is {offset_seconds:+.1f} s from this machine's"


KINDS = (
    Kind(
        "clock jumped",
        Family.CLOCK,
        "Sets the node's clock forward or back.",
        OnNodeInjector(ClockJump, effective_probe=_why_clock_not_shifted),
        (Option("seconds", 600.0, "the offset; negative sets it back", least=-1e6, most=1e6, allows_zero=False),),
        needs=Capability.CLOCK,
    ),
    Kind(
        "clock drifting",
        Family.CLOCK,
        "Makes the node's clock run fast or slow.",
        OnNodeInjector(DriftingClock),
        (Option("percent", 5.0, "the drift; negative is slow", least=-9, most=9, allows_zero=False),),
        needs=Capability.CLOCK,
    ),
)
