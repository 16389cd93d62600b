"""Faults drawn from a seed: one after another, or a few with work, and the smallest part that still does harm."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from sage_lab.faults import FaultKind, catalogue
from SageLibrary.stress.model import Action, Operation


def _survived(role: str) -> dict[FaultKind, tuple[float, float]]:
    """The faults on this role that a cluster survives without an operator, and how many seconds they last."""
    found = {FaultKind(kind.name): kind.at_random for kind in catalogue()}
    return {kind: use.seconds for kind, use in found.items() if use and use.role == role}


ON_A_WORKER, ON_THE_HEAD = _survived("worker"), _survived("head")
WORK = ("tasks", "actors", "named actor", "placement groups", "objects")
MOST_WORK, MOST_FAULTS = 2, 2
LATEST_SECONDS = 5.0
SHORTEST_SECONDS = 1.0
ROW = "    "


@dataclass(frozen=True)
class RandomFault:
    """A fault on nodes, for so many seconds, and what an operator does when it is healed."""

    kind: FaultKind
    targets: tuple[str, ...]
    lasting: float
    after: Operation

    def __str__(self) -> str:
        return f"{self.kind.value} on {', '.join(self.targets)} for {self.lasting:.0f} s"


def next_fault(chance: random.Random, workers: Sequence[str], spare: str) -> RandomFault:
    """The next one. Two workers at once are targeted now and then, the head in one of ten."""
    targets = ["head"]
    faults = ON_THE_HEAD
    if chance.random() > 0.1:  # noqa: PLR2004 - as the docstring says
        targets = chance.sample(list(workers), k=chance.choice((1, 1, 1, 2)))
        faults = ON_A_WORKER
    kind = chance.choice(list(faults))
    after = chance.choice(
        (
            Operation(Action.STATUS),
            Operation(Action.START_ALL),
            Operation(Action.RESTART, chance.choice(list(workers))),
            Operation(Action.ADD, spare),
        )
    )
    return RandomFault(kind, tuple(targets), chance.uniform(*faults[kind]), after)


@dataclass(frozen=True)
class Planned:
    """A fault on a node, so many seconds after the first one, for so many seconds."""

    kind: str
    target: str
    after: float
    lasting: float


@dataclass(frozen=True)
class Schedule:
    """What works, and what breaks meanwhile."""

    work: tuple[str, ...]
    faults: tuple[Planned, ...]

    def as_steps(self, should: Sequence[str]) -> str:
        """The steps that reproduce it in a suite: a row of `Work Should Survive` for one fault, else keywords."""
        works, asked = ", ".join(self.work), ROW.join(should)
        if len(self.faults) == 1:
            (one,) = self.faults
            return ROW.join(["", one.kind, one.target, f"{one.lasting:g} s", works, asked])
        injected = [f"{ROW}Inject Fault{ROW}{one.kind}{ROW}{one.target}" for one in self.faults]
        last = [f"{ROW}Heal Every Fault", f"{ROW}The Work Should{ROW}{asked}"]
        return "\n".join([f"{ROW}Start Workload{ROW}{works}", *injected, *last])


def draw(chance: random.Random, workers: Sequence[str]) -> Schedule:
    """The next one: one workload or two, and one fault on a worker or two."""
    work = chance.sample(WORK, k=chance.randint(1, MOST_WORK))
    faults = []
    for number in range(chance.randint(1, MOST_FAULTS)):
        kind = chance.choice(list(ON_A_WORKER))
        after = round(chance.uniform(0, LATEST_SECONDS), 1) if number else 0.0
        faults.append(
            Planned(kind.value, chance.choice(list(workers)), after, round(chance.uniform(*ON_A_WORKER[kind])))
        )
    return Schedule(tuple(work), tuple(faults))


def smaller(schedule: Schedule) -> Iterator[Schedule]:
    """Every schedule that is a step smaller: without a fault, without a workload, shorter, with all faults at once."""
    for left_out in range(len(schedule.faults)) if len(schedule.faults) > 1 else ():
        yield replace(schedule, faults=(*schedule.faults[:left_out], *schedule.faults[left_out + 1 :]))
    for left_out in range(len(schedule.work)) if len(schedule.work) > 1 else ():
        yield replace(schedule, work=(*schedule.work[:left_out], *schedule.work[left_out + 1 :]))
    for number, one in enumerate(schedule.faults):
        changes = []
        if one.lasting > SHORTEST_SECONDS:
            changes.append(replace(one, lasting=max(SHORTEST_SECONDS, one.lasting // 2)))
        if one.after:
            changes.append(replace(one, after=0.0))
        for changed in changes:
            yield replace(schedule, faults=(*schedule.faults[:number], changed, *schedule.faults[number + 1 :]))


def shrink(schedule: Schedule, does_harm: Callable[[Schedule], bool]) -> Schedule:
    """The smallest schedule to be reached from this one by steps that all still do harm."""
    while True:
        found = next((candidate for candidate in smaller(schedule) if does_harm(candidate)), None)
        if found is None:
            return schedule
        schedule = found
