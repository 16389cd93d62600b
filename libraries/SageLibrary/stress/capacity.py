"""How many workers this machine's memory has room for. `python -m SageLibrary.stress.capacity` prints the number."""

from __future__ import annotations

import os
import sys

import click
import psutil

from sage_lab.provider_names import CONTAINER
from sage_lab.providers.registry import DEFAULT
from sage_results.recording.verdict import STATUS, InfraError, Outcome

MIB = 1024**2
WORKER_BYTES = 400 * MIB
"""A worker's Ray (some 200 MiB), a Ray worker process at work, and its object store of 80 MB."""
FULL_WORKER_BYTES = 768 * MIB
"""The same with a kernel of its own, which keeps the files that it has read, and gives no memory back."""
HEAD_BYTES = 1024 * MIB
SHARE = 0.5
"""The other half of the free memory is for files, for the tests, and for other programs on this machine."""
LEAST = 10
MOST = 60
"""The lab's addresses and the fan-out are not what is tested here; scaling further is the simulation's part."""


def workers_that_fit() -> int:
    """How many workers have room in what this machine has free. Raises InfraError below ten."""
    free = psutil.virtual_memory().available
    is_container = (os.environ.get("SAGE_LAB_PROVIDER") or DEFAULT) in {CONTAINER, "compose"}
    worker = WORKER_BYTES if is_container else FULL_WORKER_BYTES
    fits = int((free * SHARE - HEAD_BYTES) // worker)
    if fits < LEAST:
        needed = int((LEAST * worker + HEAD_BYTES) / SHARE / MIB)
        raise InfraError(f"{free // MIB} MiB of memory are free, {LEAST} workers need {needed} MiB; end other programs")
    return min(fits, MOST)


if __name__ == "__main__":
    try:
        click.echo(workers_that_fit())
    except InfraError as error:
        click.echo(error, err=True)
        sys.exit(STATUS[Outcome.INFRA])
