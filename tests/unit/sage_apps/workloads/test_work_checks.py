"""What no cluster may do is found in a history, and nothing is found in one that is right."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from sage_apps.judge import checks
from sage_apps.judge.history import CHECK_FAILED_EVENT, REPLICAS_MISSING_EVENT, fault_to_event
from sage_apps.judge.judge import evaluate_history
from sage_results.recording.recording import Fault
from tests.support.histories import Spoil, Written, begun, good


def driver_died(written: Written) -> None:
    written.to_its_end = False


def wrong_answer(written: Written) -> None:
    written.answer(written.ask(2000, 110, expects=4), 110.1, 5)


def second_execution(written: Written) -> None:
    name = written.ask(2000, 110, again=False)
    written.execute(name, "worker-2", 110.1)
    written.execute(name, "worker-3", 115)


def forgotten_addition(written: Written) -> None:
    for number in (2000, 2001):
        name = written.ask(number, 110, key="the coordinator", again=False)
        written.answer(name, 110.1, {"incarnation": "second", "count": 7})


def second_life(written: Written) -> None:
    written.live("the coordinator", "third", "worker-3", 100.5, 130)


def too_much_at_once(written: Written) -> None:
    for number in (2000, 2001):
        written.execute(written.ask(number, 110), "worker-2", 110 + (number - 2000) / 100, seconds=1)


def replica_gone(written: Written) -> None:
    written.add(110, REPLICAS_MISSING_EVENT)


def check_failed(written: Written) -> None:
    written.add(110, CHECK_FAILED_EVENT, message="the check ended with status 1")


ALL_CHECKS = [check for name, check in vars(checks).items() if name.startswith("find_")]
SPOILT = {
    checks.find_reported_check_failures: check_failed,
    checks.find_early_exits: driver_died,
    checks.find_wrong_answers: wrong_answer,
    checks.find_duplicate_executions: second_execution,
    checks.find_lost_increments: forgotten_addition,
    checks.find_duplicate_actors: second_life,
    checks.find_cpu_overcommits: too_much_at_once,
    checks.find_missing_replicas: replica_gone,
}


def test_each_check_has_a_history_that_it_must_find() -> None:
    assert set(SPOILT) == set(ALL_CHECKS)


@given(good())
def test_nothing_is_found_in_a_good_history(written: Written) -> None:
    assert evaluate_history(written.as_history()).violations == []


@pytest.mark.parametrize(("check", "spoil"), SPOILT.items(), ids=lambda one: one.__name__)
@given(written=good())
def test_what_was_spoilt_is_found_by_its_check_alone(
    check: checks.ArgumentCheck, spoil: Spoil, written: Written
) -> None:
    spoil(written)
    history = written.as_history()
    assert list(check(history))
    assert not [found for other in ALL_CHECKS if other is not check for found in other(history)]


@given(st.integers(1, 60))
def test_evidence_has_the_operations_and_the_fault_beside_them_in_order(number: int) -> None:
    written = begun(number)
    second_execution(written)
    written.events.append(fault_to_event(Fault("", "power cut", ("worker-2",), 110.05, healed=112)))
    history = written.as_history()
    (broken,) = checks.find_duplicate_executions(history)
    assert checks.format_violation(broken, history).splitlines() == [
        "tasks 2000 was executed 2 times, should be once at most",
        "    10.00 s  tasks 2000 asked",
        "    10.05 s  power cut on worker-2",
        "    10.10 s  tasks 2000 executed on worker-2",
        "    15.00 s  tasks 2000 executed on worker-3",
        "    15.02 s  tasks 2000 unanswered",
    ]
