"""Measure how long the lab could not run because the host machine froze or its CPUs were busy."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable

WAKEUP_INTERVAL_SECONDS = 0.1
SAMPLE_INTERVAL_SECONDS = 0.5
MAX_LOST_TIME_SAMPLES = 20_000
STALL_THRESHOLD_SECONDS = 0.5
"""If the monitor thread wakes up more than this many seconds late, the host is considered to have stalled."""


class StallMonitor(threading.Thread):
    """A thread that detects stalls, which are pauses of the whole host machine.

    The thread sleeps for 0.1 s at a time and measures how late it wakes up.

    ``get_starved_seconds`` is a function that returns the total time that the lab has spent waiting for a CPU.
    """

    def __init__(self, get_starved_seconds: Callable[[], float] = float) -> None:
        super().__init__(name="pulse", daemon=True)
        self._stop_requested = threading.Event()
        self._stalled_seconds = 0.0
        self._get_starved_seconds = get_starved_seconds
        self._last_wakeup = time.monotonic()
        self._samples = deque([(self._last_wakeup, get_starved_seconds(), 0.0)], maxlen=MAX_LOST_TIME_SAMPLES)

    def run(self) -> None:
        while not self._stop_requested.wait(WAKEUP_INTERVAL_SECONDS):
            now = time.monotonic()
            seconds_late, self._last_wakeup = now - self._last_wakeup - WAKEUP_INTERVAL_SECONDS, now
            self._stalled_seconds += seconds_late if seconds_late > STALL_THRESHOLD_SECONDS else 0.0
            if now - self._samples[-1][0] >= SAMPLE_INTERVAL_SECONDS:
                self._samples.append((now, self._get_starved_seconds(), self._stalled_seconds))

    def stop(self) -> None:
        self._stop_requested.set()
        self.join()

    def subtract_lost_time(self, start_time: float, seconds: float) -> float:
        """Return the length of an interval in seconds, minus the time lost to host stalls and CPU starvation.

        The interval begins at the monotonic time ``start_time`` and lasts ``seconds``. Lost time is sampled
        periodically, so some time lost just outside the interval may be subtracted too.
        """
        end_time = start_time + seconds + 2 * SAMPLE_INTERVAL_SECONDS
        return (
            seconds
            - self.seconds_lost_since(start_time)
            + (self.seconds_lost_since(end_time) if end_time < time.monotonic() else 0.0)
        )

    def seconds_lost_since(self, start_time: float) -> float:
        """Return the number of seconds lost to CPU starvation or host stalls since the monotonic ``start_time``."""
        samples = list(self._samples)
        _, starved_seconds_at_start, stalled_seconds_at_start = next(
            (sample for sample in reversed(samples) if sample[0] <= start_time), samples[0]
        )
        # The monitor thread may not yet have recorded a stall that has only just ended.
        seconds_since_wakeup = time.monotonic() - self._last_wakeup if self.is_alive() else 0.0
        stall_seconds = (
            self._stalled_seconds
            - stalled_seconds_at_start
            + (seconds_since_wakeup if seconds_since_wakeup > STALL_THRESHOLD_SECONDS else 0.0)
        )
        return max(self._get_starved_seconds() - starved_seconds_at_start, stall_seconds)
