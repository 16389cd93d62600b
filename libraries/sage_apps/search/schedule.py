"""Generate random fault schedules for a search, and simpler versions of a schedule."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from sage_lab.faults import FaultKind, catalogue


def _get_fault_duration_ranges(role: str) -> dict[FaultKind, tuple[float, float]]:
    """Return the faults that may be injected at random on a node with ``role``, each with its range of durations.

    A range is a (minimum, maximum) pair in seconds. The cluster recovers from all of these faults on its own.
    """
    randomization_by_fault = {FaultKind(kind.name): kind.at_random for kind in catalogue()}
    return {
        kind: settings.seconds
        for kind, settings in randomization_by_fault.items()
        if settings and settings.role == role
    }


WORKER_FAULT_DURATION_RANGES = _get_fault_duration_ranges("worker")
HEAD_FAULT_DURATION_RANGES = _get_fault_duration_ranges("head")
WORKLOAD_NAMES = ("tasks", "actors", "named actor", "placement groups", "objects")
MAX_WORKLOADS_PER_SCHEDULE, MAX_FAULTS_PER_SCHEDULE = 2, 2
MAX_FAULT_DELAY_SECONDS = 5.0
MIN_FAULT_DURATION_SECONDS = 1.0
ROBOT_CELL_SEPARATOR = "    "


@dataclass(frozen=True)
class ScheduledFault:
    """A fault on one node. It starts ``after`` seconds into the schedule, and lasts for ``lasting`` seconds."""

    kind: str
    target: str
    after: float
    lasting: float


@dataclass(frozen=True)
class FaultSchedule:
    """A set of workloads, and the faults to inject while they run."""

    work: tuple[str, ...]
    faults: tuple[ScheduledFault, ...]

    @property
    def faults_in_start_order(self) -> list[ScheduledFault]:
        """The faults in the order in which they are injected."""
        return sorted(self.faults, key=lambda fault: fault.after)

    @property
    def seconds_until_healed(self) -> float:
        """The number of seconds from the start of the schedule until the last fault ends."""
        return max((fault.after + fault.lasting for fault in self.faults), default=0.0)

    def to_robot_steps(self, promise_phrases: Sequence[str]) -> str:
        """Return Robot Framework source text that reproduces the schedule.

        A single fault becomes a row for the `Work Should Survive` template. Several faults become a sequence of keyword
        calls.
        """
        workloads_cell, promise_cells = ", ".join(self.work), ROBOT_CELL_SEPARATOR.join(promise_phrases)
        if len(self.faults) == 1:
            (fault,) = self.faults
            delay_arguments = [f"when={fault.after:g} s"] if fault.after else []
            return ROBOT_CELL_SEPARATOR.join(
                ["", fault.kind, fault.target, f"{fault.lasting:g} s", workloads_cell, promise_cells, *delay_arguments]
            )
        steps = [["Start Workload", workloads_cell]]
        timed_steps = [
            (fault.after, ["Inject Fault", fault.kind, fault.target]) for fault in self.faults_in_start_order
        ]
        elapsed_seconds = 0.0
        for start_time, step in [*timed_steps, (self.seconds_until_healed, ["Heal Every Fault"])]:
            if start_time > elapsed_seconds:
                steps.append(["Sleep", f"{start_time - elapsed_seconds:g} s"])
            steps.append(step)
            elapsed_seconds = start_time
        steps.append(["Workload Should Keep Its Promises", promise_cells])
        return "\n".join(ROBOT_CELL_SEPARATOR.join(["", *step]) for step in steps)


def generate_random_schedule(rng: random.Random, workers: Sequence[str]) -> FaultSchedule:
    """Generate a random schedule with one or two workloads and one or two worker faults."""
    workloads = rng.sample(WORKLOAD_NAMES, k=rng.randint(1, MAX_WORKLOADS_PER_SCHEDULE))
    faults = []
    for fault_index in range(rng.randint(1, MAX_FAULTS_PER_SCHEDULE)):
        kind = rng.choice(list(WORKER_FAULT_DURATION_RANGES))
        delay_seconds = round(rng.uniform(0, MAX_FAULT_DELAY_SECONDS), 1) if fault_index else 0.0
        faults.append(
            ScheduledFault(
                kind.value,
                rng.choice(list(workers)),
                delay_seconds,
                round(rng.uniform(*WORKER_FAULT_DURATION_RANGES[kind])),
            )
        )
    return FaultSchedule(tuple(workloads), tuple(faults))


def generate_simpler_schedules(schedule: FaultSchedule) -> Iterator[FaultSchedule]:
    """Yield simplified copies of a fault schedule, each with a single change.

    The possible changes are to remove a fault, remove a workload, shorten a fault, or start a fault without delay.
    """
    for index in range(len(schedule.faults)) if len(schedule.faults) > 1 else ():
        yield replace(schedule, faults=(*schedule.faults[:index], *schedule.faults[index + 1 :]))
    for index in range(len(schedule.work)) if len(schedule.work) > 1 else ():
        yield replace(schedule, work=(*schedule.work[:index], *schedule.work[index + 1 :]))
    for fault_index, fault in enumerate(schedule.faults):
        simpler_faults = []
        if fault.lasting > MIN_FAULT_DURATION_SECONDS:
            simpler_faults.append(replace(fault, lasting=max(MIN_FAULT_DURATION_SECONDS, fault.lasting // 2)))
        if fault.after:
            simpler_faults.append(replace(fault, after=0.0))
        for simpler_fault in simpler_faults:
            yield replace(
                schedule, faults=(*schedule.faults[:fault_index], simpler_fault, *schedule.faults[fault_index + 1 :])
            )
