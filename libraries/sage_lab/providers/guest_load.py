"""Measures how long the programs of virtual machines are starved of CPU, which the host's statistics do not show."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress

from sage_lab.errors import LabError
from sage_lab.providers.ssh_access import MachineSshClient

Probe = Callable[[float], Iterator[float]]
"""Takes an interval in seconds, and yields at that interval the share of time that a program waits for a CPU."""
SAMPLE_SCRIPT = """
cpus=$(nproc)
until read -t "$0"; (($? < 128)); do
    read -r _ _ _ tasks _ </proc/loadavg && echo "${tasks%/*} $cpus"
done
"""
"""Prints the numbers of runnable tasks and of CPUs until its input ends. Under emulation, a command for each sample
would itself be a load."""
TOLERATED_TASKS_PER_CPU = 2
"""One competitor is no starvation. Otherwise a manager that hangs in a busy loop would excuse itself."""
_MAX_SAMPLE_AGE_INTERVALS = 8
"""A machine that is frozen or off sends no samples, and is not starved."""


def compute_waiting_share(runnable_tasks: int, cpus: int) -> float:
    """Return the share of its time that a program loses among so many runnable tasks."""
    return 1 - TOLERATED_TASKS_PER_CPU * cpus / max(runnable_tasks, TOLERATED_TASKS_PER_CPU * cpus)


def probe_run_queue(connection: MachineSshClient, interval_seconds: float) -> Iterator[float]:
    """Yield the waiting share that the length of a machine's run queue implies. Raises LabError."""
    with closing(connection):
        for line in connection.stream_lines(["bash", "-c", SAMPLE_SCRIPT, f"{interval_seconds:.2f}"]):
            runnable_tasks, cpus = map(int, line.split())
            yield compute_waiting_share(runnable_tasks - 1, cpus)  # the script counts itself


class GuestLoad:
    """Adds up the waiting time of whichever machine is worst off, until it is closed. Without probes, that is 0."""

    def __init__(self, probes: Sequence[Probe], interval_seconds: float) -> None:
        self._interval_seconds = interval_seconds
        self._shares = dict.fromkeys(probes, (0.0, 0.0))
        """The time and the value of each probe's last sample."""
        self._seconds, self._counted_until = 0.0, time.monotonic()
        self._lock, self._is_closed = threading.Lock(), threading.Event()
        for probe in probes:
            threading.Thread(target=self._follow, args=(probe,), name="guest-load", daemon=True).start()

    def count_seconds(self) -> float:
        """Return the seconds lost so far. This never waits for a machine."""
        with self._lock:
            now = time.monotonic()
            oldest = now - _MAX_SAMPLE_AGE_INTERVALS * self._interval_seconds
            worst = max((share for at, share in self._shares.values() if at > oldest), default=0.0)
            self._seconds += worst * (now - self._counted_until)
            self._counted_until = now
            return self._seconds

    def close(self) -> None:
        """End each probe at its next sample."""
        self._is_closed.set()

    def _follow(self, probe: Probe) -> None:
        while not self._is_closed.is_set():
            with suppress(LabError):  # a fault may have cut the machine's power
                for share in probe(self._interval_seconds):
                    self.count_seconds()
                    self._shares[probe] = time.monotonic(), share
                    if self._is_closed.is_set():
                        return
            self._is_closed.wait(_MAX_SAMPLE_AGE_INTERVALS * self._interval_seconds)
