"""Measures how boot time, CPU time and memory grow with the number of User Mode Linux machines."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from benchmarks.cpu import CpuUsage
from benchmarks.lab import log
from sage_lab import Lab, Topology
from sage_lab.topology import MIB

MACHINE_COUNTS = (1, 3, 6, 12)
IDLE_CPU_MEASUREMENT_SECONDS = 5.0


def measure_machine_boots(lab_name: str, machine_counts: Sequence[int]) -> list[dict[str, Any]]:
    """Boot a User Mode Linux lab for each machine count, and return one result row per lab. Raises LabError.

    In each row, ``seconds`` is the time from power-on until all machines accept SSH logins, and ``cpu`` is their CPU
    time in that period. ``idle cores`` is the number of cores that they use when idle after booting. ``memory`` is
    their total memory usage in MiB, including the page cache.
    """
    rows = []
    for machine_count in machine_counts:
        cpu_usage_by_step: dict[str, CpuUsage] = {}

        def record_cpu_usage(progress_message: str, cpu_usage_by_step: dict[str, CpuUsage] = cpu_usage_by_step) -> None:
            cpu_usage_by_step[progress_message.partition(" (")[0]] = CpuUsage.now(lab_name)

        lab = Lab.up(Topology.of(workers=machine_count - 1), lab_name, record_cpu_usage, provider="uml")
        try:
            usage_at_idle_start = CpuUsage.now(lab_name)
            time.sleep(IDLE_CPU_MEASUREMENT_SECONDS)  # the measurement interval
            usage_at_idle_end = CpuUsage.now(lab_name)
            memory_bytes = sum(node.memory_used for node in lab.status())
        finally:
            lab.down()
        usage_before_boot = cpu_usage_by_step["network created"]
        usage_after_boot = cpu_usage_by_step["all machines answer over SSH"]
        rows.append(
            {
                "machines": machine_count,
                "seconds": round(usage_after_boot.timestamp - usage_before_boot.timestamp, 1),
                "cpu": round(usage_after_boot.lab_cpu_seconds - usage_before_boot.lab_cpu_seconds, 1),
                "idle cores": round(
                    (usage_at_idle_end.lab_cpu_seconds - usage_at_idle_start.lab_cpu_seconds)
                    / (usage_at_idle_end.timestamp - usage_at_idle_start.timestamp),
                    2,
                ),
                "memory": memory_bytes // MIB,
            }
        )
        log(str(rows[-1]))
    return rows
