"""Measures how much CPU time is used by the lab, by this process and by other programs on the machine."""

from __future__ import annotations

import os
import resource
import time
from dataclasses import dataclass
from pathlib import Path

from sage_lab.machine import cgroups

# Column indexes in the "cpu" line of /proc/stat, see proc_stat(5): user, nice, system, irq, softirq.
PROC_STAT_BUSY_COLUMNS = (1, 2, 3, 6, 7)
MAX_BACKGROUND_LOAD_CORES = 0.25
"""A sample is discarded if other programs used more than this many CPU cores on average.

The threshold is fixed, and does not depend on the measured times.
"""
IDLE_THRESHOLD_CORES = 0.15
LOAD_MEASUREMENT_SECONDS = 2.0
WAIT_FOR_IDLE_TIMEOUT_SECONDS = 90.0


@dataclass(frozen=True)
class CpuUsage:
    """A reading of three CPU time counters, in seconds: the whole machine's, the lab's and this process's."""

    machine_cpu_seconds: float
    lab_cpu_seconds: float
    process_cpu_seconds: float
    timestamp: float

    @classmethod
    def now(cls, lab_name: str = "", *, include_children: bool = False) -> CpuUsage:
        """Read the current CPU counters. The lab's CPU time is 0 if ``lab_name`` is empty.

        If ``include_children`` is true, finished child processes count towards this process's CPU time. Leave it false
        if the children were started by `Lab.run`, because those already count towards the lab's CPU time. Counting them
        twice would underestimate the load of other programs.
        """
        rusage_scopes = [resource.RUSAGE_SELF, *([resource.RUSAGE_CHILDREN] if include_children else [])]
        usages = [resource.getrusage(scope) for scope in rusage_scopes]
        return cls(
            _read_machine_cpu_seconds(),
            _read_lab_cpu_seconds(lab_name),
            sum(usage.ru_utime + usage.ru_stime for usage in usages),
            time.monotonic(),
        )

    def background_load_since(self, start_usage: CpuUsage) -> float:
        """Return the average number of cores that other programs have used since ``start_usage`` was read.

        "Other programs" means everything except the lab and this process. Kernel threads count as other programs. CPU
        time is counted in ticks of 10 ms, so intervals under a second give mostly rounding noise.
        """
        background_cpu_seconds = (
            (self.machine_cpu_seconds - start_usage.machine_cpu_seconds)
            - (self.lab_cpu_seconds - start_usage.lab_cpu_seconds)
            - (self.process_cpu_seconds - start_usage.process_cpu_seconds)
        )
        return max(0.0, background_cpu_seconds / max(self.timestamp - start_usage.timestamp, 0.01))


def read_own_cpu_seconds() -> float:
    """Return the CPU time of this process and of its finished children."""
    children = resource.getrusage(resource.RUSAGE_CHILDREN)
    return time.process_time() + children.ru_utime + children.ru_stime


def measure_background_load(lab_name: str = "") -> float:
    """Measure how many CPU cores other programs use, averaged over LOAD_MEASUREMENT_SECONDS."""
    start_usage = CpuUsage.now(lab_name)
    time.sleep(LOAD_MEASUREMENT_SECONDS)  # the measurement interval
    return CpuUsage.now(lab_name).background_load_since(start_usage)


def wait_for_idle_cpu(lab_name: str = "") -> float:
    """Wait for the machine to become idle, and return the number of cores that other programs still use.

    Give up after WAIT_FOR_IDLE_TIMEOUT_SECONDS. The benchmark then runs anyway, and samples taken under load are
    flagged.
    """
    deadline = time.monotonic() + WAIT_FOR_IDLE_TIMEOUT_SECONDS
    while (
        background_cpu_load := measure_background_load(lab_name)
    ) > IDLE_THRESHOLD_CORES and time.monotonic() < deadline:
        pass
    return background_cpu_load


def _read_machine_cpu_seconds() -> float:
    fields = Path("/proc/stat").read_text(encoding="ascii").splitlines()[0].split()
    return sum(int(fields[column]) for column in PROC_STAT_BUSY_COLUMNS) / os.sysconf("SC_CLK_TCK")


def _read_lab_cpu_seconds(lab_name: str) -> float:
    for hierarchy in cgroups.list_hierarchies() if lab_name else []:
        cgroup_path = hierarchy / cgroups.PARENT_CGROUP / lab_name
        if (cgroup_path / "cpuacct.usage").exists():  # cgroup v1, nanoseconds
            return int((cgroup_path / "cpuacct.usage").read_text(encoding="ascii")) / 1e9
        if (cgroup_path / "cpu.stat").exists():  # cgroup v2, microseconds; v1's cpu.stat has no usage
            usage = dict(line.split() for line in (cgroup_path / "cpu.stat").read_text(encoding="ascii").splitlines())
            if "usage_usec" in usage:
                return int(usage["usage_usec"]) / 1e6
    return 0.0
