"""Measures the time that the lab loses to stalls of this machine and to other programs' CPU use."""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable

INTERVAL_SECONDS = 0.1
SAMPLE_SECONDS = 0.5
KEPT_SAMPLES = 20_000
STALL_SECONDS = 0.5
"""A wake-up that is later than this is a stall of the whole machine."""


class StallMonitor(threading.Thread):
    """A thread that wakes every 0.1 s and records how late it was.

    ``starved_seconds`` is the lab's growing total of time spent waiting for CPUs.
    """

    def __init__(self, starved_seconds: Callable[[], float] = float) -> None:
        super().__init__(name="pulse", daemon=True)
        self._ended = threading.Event()
        self._worst = self._stalled = 0.0
        self._starved_seconds = starved_seconds
        self._woke = time.monotonic()
        self._samples = deque([(self._woke, starved_seconds(), 0.0)], maxlen=KEPT_SAMPLES)

    def run(self) -> None:
        while not self._ended.wait(INTERVAL_SECONDS):
            now = time.monotonic()
            late, self._woke = now - self._woke - INTERVAL_SECONDS, now
            self._worst = max(self._worst, late)
            self._stalled += late if late > STALL_SECONDS else 0.0
            if now - self._samples[-1][0] >= SAMPLE_SECONDS:
                self._samples.append((now, self._starved_seconds(), self._stalled))

    def stop(self) -> None:
        self._ended.set()
        self.join()

    def begin(self) -> None:
        """Reset the longest stall."""
        self._worst = 0.0

    def worst(self) -> float:
        """The longest stall since `begin`, in seconds."""
        return self._worst

    def usable_seconds(self, begin: float, seconds: float) -> float:
        """A lower bound on the time that the lab had its CPUs, in the ``seconds`` after the monotonic ``begin``."""
        end = begin + seconds + 2 * SAMPLE_SECONDS
        return seconds - self.lost_since(begin) + (self.lost_since(end) if end < time.monotonic() else 0.0)

    def lost_since(self, moment: float) -> float:
        """The seconds lost to CPU starvation or stalls since a monotonic time."""
        samples = list(self._samples)
        _, starved, stalled = next((sample for sample in reversed(samples) if sample[0] <= moment), samples[0])
        overdue = time.monotonic() - self._woke if self.is_alive() else 0.0  # a stall that has only just ended
        stalls = self._stalled - stalled + (overdue if overdue > STALL_SECONDS else 0.0)
        return max(self._starved_seconds() - starved, stalls)
