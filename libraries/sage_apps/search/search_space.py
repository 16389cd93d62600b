"""Generate the scenarios for a fault search to try. Each combines a fault, a target and a start time."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from itertools import cycle
from typing import Any, Protocol

from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import DEPENDENCY_TARGET_PREFIX, Target
from sage_lab.faults import Place
from sage_lab.faults.families import dependency, shared_directory

DEFAULT_NODE_FAULTS = ("worker process killed", "raylet killed", "power cut", "frozen", "isolated", "one way out")
MIN_FAULT_SECONDS, MAX_FAULT_SECONDS = 3, 10
FaultTargetPair = tuple[str, str]
"""A fault and its target."""


@dataclass(frozen=True)
class SearchSpace:
    """The fault targets and start times to try when searching for a fault that breaks an application.

    ``start_window_seconds`` is the length of the time window in which a fault may start.
    """

    workers: Sequence[str]
    dependencies: Sequence[str]
    uses_shared_storage: bool
    start_window_seconds: float

    def list_fault_target_pairs(self, faults: Sequence[str] = ()) -> list[FaultTargetPair]:
        """Pair each fault with every target that it can hit. If ``faults`` is empty, the default faults are used."""
        faults = faults or (
            *DEFAULT_NODE_FAULTS,
            *(kind.name for kind in dependency.KINDS),
            *(kind.name for kind in shared_directory.KINDS if self.uses_shared_storage),
        )
        return [(fault, target) for fault in faults for target in self._list_targets_for(Faults(fault))]

    def _list_targets_for(self, faults: Faults) -> Sequence[str]:
        dependency_targets = [f"{DEPENDENCY_TARGET_PREFIX} {name}" for name in self.dependencies]
        if target := faults.find_implied_target():
            return [target]
        if faults.needs_dependency:
            return dependency_targets
        needs_ray = any(each.place in {Place.RAY_NODE, Place.WORKER} for each in faults.traits)
        return self.workers if needs_ray else [*self.workers, *dependency_targets]


class SupportsFaultSearch(Protocol):
    """The interface that a job or service needs in order to be tested with randomly generated fault scenarios."""

    def get_search_space(self) -> SearchSpace: ...

    def check_survival(self, row: ScenarioRow, should: Sequence[Any]) -> str: ...


def generate_random_scenarios(
    rng: random.Random,
    fault_target_pairs: Sequence[FaultTargetPair],
    start_window_seconds: float,
    base_scenario: ScenarioRow,
) -> Iterator[ScenarioRow]:
    """Yield an endless sequence of random fault scenarios.

    The scenarios cycle through the targets. For each target, every applicable fault is used once, in random order,
    before any fault is repeated.
    """
    faults_by_target = {
        target: [fault for fault, fault_target in fault_target_pairs if fault_target == target]
        for _, target in fault_target_pairs
    }
    fault_cycles_by_target = {
        target: cycle(rng.sample(target_faults, len(target_faults)))
        for target, target_faults in faults_by_target.items()
    }
    for target in cycle(rng.sample(list(fault_cycles_by_target), len(fault_cycles_by_target))):
        fault = next(fault_cycles_by_target[target])
        yield replace(
            base_scenario,
            faults=Faults(fault),
            target=Target(target),
            fault_duration=timedelta(
                seconds=0 if Faults(fault).is_instant else rng.randint(MIN_FAULT_SECONDS, MAX_FAULT_SECONDS)
            ),
            trigger=Moment.from_delay(round(rng.uniform(0, start_window_seconds), 1)),
            upgrade_version=rng.choice(("", base_scenario.upgrade_version)),
        )
