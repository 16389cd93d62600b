"""A fault of the clock on a machine that boots meanwhile: the boot sets the clock right."""

from __future__ import annotations

import pytest

from sage_lab.faults.on_node import clock_faults
from sage_lab.faults.on_node.clock_faults import ClockJump, DriftingClock


@pytest.mark.parametrize("kind", [ClockJump, DriftingClock])
def test_a_clock_that_a_boot_has_set_right_stays_as_it_is(
    kind: type[ClockJump | DriftingClock], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The hardware counter began anew: by the distance from before, the clock would be wrong."""
    changed: list[float] = []
    monkeypatch.setattr(clock_faults, "_set_wall_clock_offset", changed.append)
    monkeypatch.setattr(clock_faults, "_get_or_set_tick_length", lambda tick: tick or 10_000)
    fault = kind("f1", kind("f1", {}).prepare())
    fault.heal()
    assert len(changed) == 1
    monkeypatch.setattr(clock_faults, "_read_boot_id", lambda: "another")
    monkeypatch.setattr(clock_faults, "_read_raw_monotonic_clock", lambda: 5.0)
    fault.heal()
    assert len(changed) == 1
    assert fault.why_not_recovered() == ""
