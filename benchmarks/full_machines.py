"""Measures how boot time, CPU time and memory grow with the number of full machines."""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Any

from benchmarks.cpu import CpuUsage
from benchmarks.lab import log
from sage_lab import Lab, Topology
from sage_lab.topology import MIB

SIZES = (1, 3, 6, 12)
IDLE_SECONDS = 5.0


def measure_machines(name: str, sizes: Sequence[int]) -> list[dict[str, Any]]:
    """Bring up a User Mode Linux lab of each size in turn, and return one row per size. Raises LabError.

    ``seconds`` runs from power-on until all machines answer over SSH, and ``cpu`` is their CPU time in that period.
    ``idle cores`` is their load afterwards, and ``memory`` their total MiB, including the page cache.
    """
    rows = []
    for size in sizes:
        moments: dict[str, CpuUsage] = {}

        def note(text: str, moments: dict[str, CpuUsage] = moments) -> None:
            moments[text.partition(" (")[0]] = CpuUsage.now(name)

        lab = Lab.up(Topology.of(workers=size - 1), name, note, provider="uml")
        try:
            idle = CpuUsage.now(name)
            time.sleep(IDLE_SECONDS)  # the measurement interval
            after = CpuUsage.now(name)
            memory = sum(node.memory_used for node in lab.status())
        finally:
            lab.down()
        on, up = moments["network laid"], moments["all machines answer over SSH"]
        rows.append(
            {
                "machines": size,
                "seconds": round(up.at - on.at, 1),
                "cpu": round(up.lab - on.lab, 1),
                "idle cores": round((after.lab - idle.lab) / (after.at - idle.at), 2),
                "memory": memory // MIB,
            }
        )
        log(str(rows[-1]))
    return rows
