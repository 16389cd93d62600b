"""How a workload got through, in numbers that can be counted by hand."""

from __future__ import annotations

import pytest

from sage_apps.judge.figures import compute_workload_statistics
from sage_apps.judge.history import fault_to_event
from sage_results.recording.recording import Fault
from tests.support.histories import begun


def test_without_a_fault_there_is_a_rate_and_no_before() -> None:
    figures = compute_workload_statistics(begun(50).as_history(), "tasks")
    assert figures.rates == (10, 10, 10, 10, 10)
    assert (figures.asked, figures.answered, figures.failed, figures.unanswered) == (50, 50, 0, 0)
    assert figures.stall == pytest.approx(0.05)
    assert (figures.before, figures.back) == (None, None)


def test_a_stall_is_as_long_as_whoever_waited_longest() -> None:
    written = begun(30)
    name = written.ask(100, 102.5)
    written.answer(name, 109.5, None)
    figures = compute_workload_statistics(written.as_history(), "tasks")
    assert (figures.stall, figures.stalled) == (pytest.approx(7.0), 102.5)


def test_who_failed_waits_until_another_one_about_the_same_is_answered() -> None:
    written = begun(30)
    for number, at in enumerate((101.0, 102.0)):
        written.add(
            at + 0.1, "failed", request=written.ask(100 + number, at, key="a"), error="ActorDiedError", by_ray=True
        )
    written.answer(written.ask(102, 103.0, key="a"), 103.5, None)
    assert compute_workload_statistics(written.as_history(), "tasks").stall == pytest.approx(2.5)


def test_the_rate_is_back_after_the_last_slow_second() -> None:
    written = begun(30)
    for number in range(100, 200):  # nothing is answered from 103 s to 105 s, then all at once, then as before
        at = 103 + (number - 100) * 0.1
        written.answer(written.ask(number, at), max(at + 0.05, 105.5), None)
    written.events.append(fault_to_event(Fault("", "isolated", ("worker-1",), 103.0, healed=105.0)))
    figures = compute_workload_statistics(written.as_history(), "tasks")
    assert (figures.before, figures.during, figures.after) == (10, 0, 10)
    assert figures.back == pytest.approx(2.0)


def test_a_rate_that_stays_low_is_not_back() -> None:
    written = begun(30)
    for number in range(100, 110):
        written.answer(written.ask(number, 103 + (number - 100)), 103.1 + (number - 100), None)
    written.events.append(fault_to_event(Fault("", "isolated", ("worker-1",), 103.0, healed=105.0)))
    assert compute_workload_statistics(written.as_history(), "tasks").back is None
