"""What counts as found when work and faults by chance do harm."""

from __future__ import annotations

import json
from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from sage_lab.faults import Kind
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.context import Context
from SageLibrary.keywords import exploration
from SageLibrary.keywords.exploration import SCHEDULE_HISTORY_FILE_NAME, ExplorationKeywords
from SageLibrary.stress.schedule import FaultSchedule
from SageLibrary.work.promise import Promise

SHOULD = Promise("lose nothing")


class Exploration(ExplorationKeywords):
    """Explores a cluster of which ``harms`` says what harms it."""

    def __init__(self, results: Path, harms: Callable[[FaultSchedule], bool]) -> None:
        nodes = [SimpleNamespace(name="worker-1", role="worker")]
        restarted = SimpleNamespace(success=True)
        cluster = SimpleNamespace(restart_cluster=lambda: restarted)
        context = SimpleNamespace(
            lab=SimpleNamespace(nodes=nodes), get_results_directory=lambda: results, cluster=cluster
        )
        super().__init__(cast("Context", context))
        self._harms = harms

    def _run_schedule(self, schedule: FaultSchedule, _: tuple[Promise, ...]) -> str:
        return "tasks 1 was lost" if self._harms(schedule) else ""


@pytest.fixture(autouse=True)
def three_schedules(monkeypatch: pytest.MonkeyPatch) -> None:
    """The time is up when three were tried."""
    moments = iter([0.0, 1.0, 2.0, 3.0, 99.0])
    monkeypatch.setattr(exploration, "time", SimpleNamespace(monotonic=lambda: next(moments)))


@pytest.fixture(autouse=True)
def every_fault_is_supported(monkeypatch):
    monkeypatch.setattr(Kind, "unsupported_reason", lambda *_: "")


def kept(results: Path) -> list[dict[str, Any]]:
    return [json.loads(line) for line in (results / SCHEDULE_HISTORY_FILE_NAME).read_text().splitlines()]


def test_a_fault_that_does_harm_is_told_as_a_row(tmp_path: Path) -> None:
    with pytest.raises(AssertionError, match=r"tasks 1 was lost\n3 of 3 reruns failed with these steps:\n    "):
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
