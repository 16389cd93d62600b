"""Counts the time for which a lab was starved of CPU, on the host or inside its virtual machines."""

from __future__ import annotations

import threading
from contextlib import suppress

from sage_harness.vocabulary.faults import get_traits
from sage_lab import Lab, LabError
from sage_lab.faults import active


class StarvationMeter:
    """Measures a lab until it is closed. The load that a test has asked for, by a fault, does not count."""

    def __init__(self, lab: Lab) -> None:
        self._lab, self._guest_load = lab, lab.watch_guest_load()
        self._lock = threading.Lock()
        self._last_reading = self._guest_seconds = 0.0

    def count_seconds(self) -> float:
        """Return the seconds lost so far."""
        with self._lock:
            earlier, self._last_reading = self._last_reading, self._guest_load.count_seconds()
            with suppress(LabError, OSError):  # the lab may have been removed
                if self._last_reading > earlier and not self._has_cpu_fault():
                    self._guest_seconds += self._last_reading - earlier
            return self._lab.starved_seconds() + self._guest_seconds

    def close(self) -> None:
        self._guest_load.close()

    def _has_cpu_fault(self) -> bool:
        return any(get_traits(fault.kind.value).loads_cpu for fault in active(self._lab))
