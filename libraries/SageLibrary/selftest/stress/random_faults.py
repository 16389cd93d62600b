"""Choose the faults of a soak test, each with the operation that follows it."""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass

from sage_apps.search.schedule import HEAD_FAULT_DURATION_RANGES, WORKER_FAULT_DURATION_RANGES
from sage_lab.faults import FaultKind
from SageLibrary.selftest.stress.model import Action, Operation


@dataclass(frozen=True)
class RandomFault:
    """A randomly chosen fault. ``next_operation`` is the cluster operation to run after the fault is healed."""

    kind: FaultKind
    targets: tuple[str, ...]
    duration_seconds: float
    next_operation: Operation

    def __str__(self) -> str:
        return f"{self.kind.value} on {', '.join(self.targets)} for {self.duration_seconds:.0f} s"


def choose_random_fault(rng: random.Random, workers: Sequence[str], spare_node: str) -> RandomFault:
    """Choose a random fault. It targets the head 10% of the time, and one or two workers otherwise."""
    targets = ["head"]
    duration_ranges = HEAD_FAULT_DURATION_RANGES
    if rng.random() > 0.1:  # noqa: PLR2004 - as the docstring says
        targets = rng.sample(list(workers), k=rng.choice((1, 1, 1, 2)))
        duration_ranges = WORKER_FAULT_DURATION_RANGES
    kind = rng.choice(list(duration_ranges))
    next_operation = rng.choice(
        (
            Operation(Action.STATUS),
            Operation(Action.START_ALL),
            Operation(Action.RESTART, rng.choice(list(workers))),
            Operation(Action.ADD, spare_node),
        )
    )
    return RandomFault(kind, tuple(targets), rng.uniform(*duration_ranges[kind]), next_operation)
