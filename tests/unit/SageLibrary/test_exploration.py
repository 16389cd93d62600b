"""What counts as found when work and faults by chance do harm."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from sage_apps.judge.promise import Promise
from sage_apps.search.loop import ScenarioAttempt
from sage_apps.search.schedule import FaultSchedule
from sage_lab.faults import Kind
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.keywords import exploration
from SageLibrary.keywords.exploration import SCHEDULE_HISTORY_FILE_NAME, ExplorationKeywords

SHOULD = Promise("lose nothing")


class Exploration(ExplorationKeywords):
    """Explores a cluster of which ``harms`` says what harms it."""

    def __init__(self, results: Path, harms: Callable[[FaultSchedule], bool]) -> None:
        nodes = [SimpleNamespace(name="worker-1", role="worker")]
        restarted = SimpleNamespace(success=True)
        cluster = SimpleNamespace(restart_cluster=lambda: restarted)
        context = SimpleNamespace(
            lab=SimpleNamespace(nodes=nodes), machines=nodes, get_results_directory=lambda: results, cluster=cluster
        )
        super().__init__(SimpleNamespace(context=context))
        self._harms = harms

    def _run_schedule(self, schedule: FaultSchedule, _: tuple[Promise, ...]) -> ScenarioAttempt:
        return ScenarioAttempt(schedule, AssertionError("tasks 1 was lost") if self._harms(schedule) else None)


@pytest.fixture(autouse=True)
def three_schedules(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """The time is up when three were tried."""

    def make_deadline(seconds):
        history = tmp_path / SCHEDULE_HISTORY_FILE_NAME
        return SimpleNamespace(
            has_expired=lambda: not seconds or (history.exists() and len(kept(tmp_path)) >= 3 and seconds < 99)
        )

    monkeypatch.setattr(exploration, "Deadline", make_deadline)


@pytest.fixture(autouse=True)
def every_fault_is_supported(monkeypatch):
    monkeypatch.setattr(Kind, "unsupported_reason", lambda *_: "")


def kept(results: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (results / SCHEDULE_HISTORY_FILE_NAME).read_text().splitlines()]


def test_a_fault_that_does_harm_is_told_as_a_row(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match=r"tasks 1 was lost\nthese steps failed in 3 of 3 runs:\n    "):
        Exploration(tmp_path, lambda one: bool(one.faults)).work_should_survive_random_faults(
            timedelta(seconds=10), "1", SHOULD
        )
    assert [one["alone"] for one in kept(tmp_path)] == [""]


def test_a_cluster_that_cannot_be_restarted_afterwards_is_harm(tmp_path: Path) -> None:
    broken = Exploration(tmp_path, lambda one: bool(one.faults))
    broken.context.cluster.restart_cluster = lambda: SimpleNamespace(success=False, message="head: no answer")
    with pytest.raises(AssertionError, match="could not be restarted:\nhead: no answer\nafter:\n"):
        broken.work_should_survive_random_faults(timedelta(seconds=10), "1", SHOULD)


def test_work_that_fails_without_any_fault_finds_nothing(tmp_path: Path) -> None:
    busy = Exploration(tmp_path, lambda _: True)
    with pytest.raises(InconclusiveError, match="also failed without faults"):
        busy.work_should_survive_random_faults(timedelta(seconds=10), "1", SHOULD)
    assert [one["alone"] for one in kept(tmp_path)] == ["tasks 1 was lost"] * 3


def test_a_schedule_with_an_unsupported_fault_is_recorded_as_skipped(tmp_path, monkeypatch):
    monkeypatch.setattr(Kind, "unsupported_reason", lambda *_: "no nftables")
    with pytest.raises(InconclusiveError, match="no nftables"):
        Exploration(tmp_path, lambda _: True).work_should_survive_random_faults(timedelta(seconds=10), "1", SHOULD)
    assert [(entry["harm"], entry["skipped"]) for entry in kept(tmp_path)] == [("", "no nftables")] * 3


def test_one_harmless_run_among_ignored_runs_passes(tmp_path):
    harms = iter([True, True, False, True, True])
    Exploration(tmp_path, lambda _: next(harms)).work_should_survive_random_faults(timedelta(seconds=10), "1", SHOULD)
    assert [bool(entry["alone"]) for entry in kept(tmp_path)] == [True, False, True]


def test_a_search_without_time_for_a_run_is_inconclusive(tmp_path):
    with pytest.raises(InconclusiveError, match="too short"):
        Exploration(tmp_path, lambda _: False).work_should_survive_random_faults(timedelta(0), "1", SHOULD)


def test_faults_that_hit_no_work_prove_nothing(tmp_path, monkeypatch):
    evaluation = SimpleNamespace(violations=[], inconclusive_reason="nothing of the work ran on worker-1")
    monkeypatch.setattr(
        exploration, "WorkloadRunner", lambda _: SimpleNamespace(run_under_faults=lambda *_: evaluation)
    )
    keywords = ExplorationKeywords(Exploration(tmp_path, bool).session)
    with pytest.raises(InconclusiveError, match="nothing of the work ran"):
        keywords.work_should_survive_random_faults(timedelta(seconds=10), "1", SHOULD)
