"""Estimate how many workers fit in this machine's memory.

Run `python -m SageLibrary.selftest.stress.capacity` to print the number.
"""

from __future__ import annotations

import os
import sys

import click
import psutil

from sage_lab.provider_names import CONTAINER_PROVIDER
from sage_lab.providers.registry import DEFAULT_PROVIDER
from sage_results.recording.verdict import EXIT_STATUS_BY_OUTCOME, InfraError, Outcome

MIB = 1024**2
CONTAINER_WORKER_MEMORY_BYTES = 400 * MIB
"""Memory per container worker: Ray (about 200 MiB), one busy worker process and an 80 MB object store."""
VM_WORKER_MEMORY_BYTES = 768 * MIB
"""The memory needed by a worker that runs its own kernel, which caches files and never returns memory to the host."""
HEAD_MEMORY_BYTES = 1024 * MIB
USABLE_MEMORY_FRACTION = 0.5
"""The fraction of free memory that the lab may use. The rest is left for files, the tests and other programs."""
MIN_WORKERS = 10
MAX_WORKERS = 60
"""The maximum number of workers.

A larger cluster would mainly test the lab's own addressing and fan-out. Such sizes are covered by simulation.
"""


def estimate_max_workers() -> int:
    """Return how many workers fit in this machine's free memory. Raises InfraError if fewer than ten fit."""
    free_bytes = psutil.virtual_memory().available
    is_container_lab = (os.environ.get("SAGE_LAB_PROVIDER") or DEFAULT_PROVIDER) in {CONTAINER_PROVIDER, "compose"}
    worker_memory_bytes = CONTAINER_WORKER_MEMORY_BYTES if is_container_lab else VM_WORKER_MEMORY_BYTES
    num_workers_that_fit = int((free_bytes * USABLE_MEMORY_FRACTION - HEAD_MEMORY_BYTES) // worker_memory_bytes)
    if num_workers_that_fit < MIN_WORKERS:
        needed_mib = int((MIN_WORKERS * worker_memory_bytes + HEAD_MEMORY_BYTES) / USABLE_MEMORY_FRACTION / MIB)
        raise InfraError(
            f"{free_bytes // MIB} MiB of memory are free, "
            f"{MIN_WORKERS} workers need {needed_mib} MiB; end other programs"
        )
    return min(num_workers_that_fit, MAX_WORKERS)


if __name__ == "__main__":
    try:
        click.echo(estimate_max_workers())
    except InfraError as error:
        click.echo(error, err=True)
        sys.exit(EXIT_STATUS_BY_OUTCOME[Outcome.INFRA])
