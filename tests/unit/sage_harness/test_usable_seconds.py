"""Starvation excuses only the stall during which it happened."""

import time

from sage_harness.observers.host_stall import StallMonitor


def test_starvation_after_a_stall_does_not_shorten_it():
    pulse, began = StallMonitor(lambda: 30.0), time.monotonic() - 60
    pulse._samples = [(began + second, max(second - 30.0, 0.0), 0.0) for second in range(61)]
    assert [pulse.subtract_lost_time(began + at, 20) for at in (0.5, 20.5, 40.5)] == [20, 9, 0]
