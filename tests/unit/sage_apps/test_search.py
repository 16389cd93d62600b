"""The search for a failing row, on models of applications."""

from __future__ import annotations

import random
from dataclasses import replace
from datetime import timedelta
from itertools import islice
from unittest.mock import Mock

import pytest
from robot.errors import ExecutionFailed

from sage_apps.search import faults
from sage_apps.search.faults import SCENARIO_SIMPLIFIERS, describe_attempt, list_untested_pairs
from sage_apps.search.loop import MAX_ATTEMPTS_WITHOUT_VERDICT, ScenarioAttempt, ScenarioSearch
from sage_apps.search.search_space import SearchSpace, generate_random_scenarios
from sage_cli.waiting import Deadline
from sage_harness.observers.row_recorder import RowRecorder
from sage_harness.observers.timeline import Timeline
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import NO_DELAY
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target
from sage_results.recording.advice import append_advice
from sage_results.recording.verdict import ApplicationError, InconclusiveError, WrongResultError

PAIRS = SearchSpace(["worker-1"], ["redis"], False, 5).list_fault_target_pairs()
BASE = ScenarioRow(Faults("no fault"), Target("every node"), timedelta(0), "", NO_DELAY, {}, upgrade_version="v2.yaml")


def rows(seed=1):
    return generate_random_scenarios(random.Random(seed), PAIRS, 5, BASE)


def search_of(fails, seconds=600):
    return ScenarioSearch(
        lambda row: ScenarioAttempt(row, WrongResultError("lost") if fails(row) else None), Deadline(seconds)
    )


def test_a_seed_repeats_and_every_pair_comes_before_any_repeats():
    first = list(islice(rows(), len(PAIRS)))
    assert first == list(islice(rows(), len(PAIRS))) != list(islice(rows(2), len(PAIRS)))
    assert {(row.faults, row.target) for row in first} == set(PAIRS)
    assert not {("raylet killed", "dependency redis"), ("dependency killed", "worker-1")} & set(PAIRS)


@pytest.mark.parametrize("seed", range(5))
def test_a_failure_is_shrunk_and_replayed(seed):
    search = search_of(lambda row: row.faults == "frozen" and row.fault_duration.seconds >= 2)
    row = search.minimize_failure(search.find_failure(rows(seed)), SCENARIO_SIMPLIFIERS).row
    assert (row.trigger, row.upgrade_version) == (NO_DELAY, "")
    assert row.fault_duration.seconds in {2, 3}
    assert "3 of 3" in search.describe_failure_rate(row)


def test_a_smaller_row_that_failed_by_luck_is_dropped():
    search = search_of(lambda row: row == next(rows()) or len(search.attempts) == 1)
    assert search.minimize_failure(search.find_failure(rows()), SCENARIO_SIMPLIFIERS).row == next(rows())


def test_a_failure_that_does_not_repeat_says_so():
    search = search_of(lambda _: not search.attempts)
    assert "1 of 2" in search.describe_failure_rate(
        search.minimize_failure(search.find_failure(rows()), SCENARIO_SIMPLIFIERS).row
    )


def test_the_deadline_ends_a_search_and_leaves_pairs_untested():
    search = search_of(lambda _: False, seconds=0)
    assert search.find_failure(rows()) is None
    assert len(list_untested_pairs(search, PAIRS)) == len(PAIRS) - 1


def test_inconclusive_runs_test_nothing():
    search = ScenarioSearch(lambda row: ScenarioAttempt(row, InconclusiveError("missed")), Deadline(600))
    assert search.find_failure(rows()) is None
    assert (search.has_no_recent_verdict, len(search.attempts), list_untested_pairs(search, PAIRS)) == (
        True,
        MAX_ATTEMPTS_WITHOUT_VERDICT,
        PAIRS,
    )
    assert describe_attempt(search.attempts[0]).endswith("inconclusive (missed)")


def search_application(tmp_path, monkeypatch, *errors, rows=None):
    monkeypatch.setattr(faults, "heal_all", lambda _: None)
    monkeypatch.setattr(faults, "skip_if_any_fault_unsupported", lambda *_: None)
    monkeypatch.setattr(faults, "reclassify_if_lab_failed", lambda error, *_: error)
    application = Mock(get_search_space=lambda: SearchSpace(["worker-1"], [], False, 5))
    application.check_survival.side_effect = errors
    context = Mock(get_results_directory=lambda: tmp_path, rows=rows or Mock())
    faults.FaultSearch(context, application, replace(BASE, upgrade_version=""), []).run(timedelta(minutes=1), 1, [])


def test_a_found_failure_outlasts_an_interrupt(tmp_path, monkeypatch):
    interrupt = ExecutionFailed("Execution terminated by signal", exit=True)
    with pytest.raises(WrongResultError, match="lost\nsearch: this row failed in 1 of 1 runs"):
        search_application(tmp_path, monkeypatch, WrongResultError("lost"), interrupt)


def test_an_application_that_fails_without_faults_fails_the_search(tmp_path, monkeypatch):
    with pytest.raises(ApplicationError):
        search_application(tmp_path, monkeypatch, ApplicationError("without any fault, 3 answers were wrong"))


def test_a_search_records_one_row_with_the_advice_of_its_failure(tmp_path, monkeypatch):
    rows, failure = RowRecorder(Timeline()), WrongResultError(append_advice("lost", "retry"))
    with pytest.raises(WrongResultError) as raised:
        search_application(tmp_path, monkeypatch, None, failure, ExecutionFailed("stop", exit=True), rows=rows)
    rows.end_keyword(0, raised.value)
    (row,) = rows.pop_finished()
    assert (row.summary, row.advice) == ("lost", ("retry",))
    assert row.notes[0].startswith("this row failed")
