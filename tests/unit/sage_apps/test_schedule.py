"""Schedules drawn by chance, and how small they are made."""

from __future__ import annotations

import random

from hypothesis import given
from hypothesis import strategies as st

from sage_apps.search.loop import ScenarioAttempt, ScenarioSearch
from sage_apps.search.schedule import (
    FaultSchedule,
    ScheduledFault,
    generate_random_schedule,
    generate_simpler_schedules,
)
from sage_cli.waiting import Deadline
from sage_harness.vocabulary.target import Target
from sage_harness.vocabulary.workload import Workload

WORKERS = ["worker-1", "worker-2"]
schedules = st.integers(0, 2**32).map(lambda seed: generate_random_schedule(random.Random(seed), WORKERS))


def test_the_same_seed_gives_the_same() -> None:
    assert generate_random_schedule(random.Random(7), WORKERS) == generate_random_schedule(random.Random(7), WORKERS)


@given(schedules)
def test_whatever_is_drawn_can_be_said(schedule: FaultSchedule) -> None:
    Workload.parse(", ".join(schedule.work))
    for fault in schedule.faults:
        Target.parse(fault.target)


@given(schedules)
def test_nothing_smaller_does_harm_when_the_end_is_reached(schedule: FaultSchedule) -> None:
    """As a recovery that does not fence: a cut of two seconds and more, while an actor works."""

    def does_harm(one: FaultSchedule) -> bool:
        cuts = [fault for fault in one.faults if fault.kind == "isolated" and fault.lasting >= 2]
        return bool(cuts) and "actors" in one.work

    planted = FaultSchedule(
        (*schedule.work, "actors"), (*schedule.faults, ScheduledFault("isolated", "worker-1", 3.5, 5.0))
    )

    def run(one):
        return ScenarioAttempt(one, AssertionError() if does_harm(one) else None)

    found = ScenarioSearch(run, Deadline(60)).minimize_failure(run(planted), [generate_simpler_schedules]).row
    assert does_harm(found)
    assert not any(map(does_harm, generate_simpler_schedules(found)))
    assert found == FaultSchedule(
        ("actors",), (ScheduledFault("isolated", found.faults[0].target, 0.0, found.faults[0].lasting),)
    )


def test_it_is_printed_as_a_suite_says_it() -> None:
    one = FaultSchedule(("tasks", "actors"), (ScheduledFault("isolated", "worker-1", 0.0, 2.0),))
    assert one.to_robot_steps(["lose nothing"]) == "    isolated    worker-1    2 s    tasks, actors    lose nothing"
    two = FaultSchedule(("tasks",), (*one.faults, ScheduledFault("frozen", "worker-2", 1.5, 2.0)))
    assert two.to_robot_steps(["lose nothing", "be right"]).splitlines() == [
        "    Start Workload    tasks",
        "    Inject Fault    isolated    worker-1",
        "    Sleep    1.5 s",
        "    Inject Fault    frozen    worker-2",
        "    Sleep    2 s",
        "    Heal Every Fault",
        "    Workload Should Keep Its Promises    lose nothing    be right",
    ]


def test_a_single_fault_keeps_its_delay() -> None:
    schedule = FaultSchedule(("tasks",), (ScheduledFault("isolated", "worker-1", 3.5, 2.0),))
    assert schedule.to_robot_steps(["be right"]) == "    isolated    worker-1    2 s    tasks    be right    when=3.5 s"
