"""Rows about faults that must be able to fail. No node is needed for it."""

from __future__ import annotations

import time
from contextlib import nullcontext
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from robot.api import SkipExecution

from sage_harness.context import Context
from sage_harness.steps.fault_row import FaultRowRunner, Repair
from sage_harness.steps.recovery import await_worker_recovery
from sage_harness.vocabulary.checks import check_timed_fault_arguments
from sage_harness.vocabulary.target import Target
from sage_lab.faults import FaultKind
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.keywords import faults
from SageLibrary.keywords.faults import FaultKeywords
from SageLibrary.listeners.account import AccountListener


@pytest.mark.parametrize(("said", "lasted"), [(1, 3.5), (5, 5)])
def test_a_fault_that_should_do_no_harm_lasts_until_a_dead_node_is_noticed(
    said: float, lasted: float, context: Context, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With a heartbeat each second, and a node that is suspect after 2.5 s of silence."""
    monkeypatch.setattr(faults, "await_all_reported_running", lambda _: None)
    monkeypatch.setattr(faults, "await_healthy", lambda _: None)
    context.lasting_faults = []
    let = []
    monkeypatch.setattr(faults, "inject_and_heal", lambda *row: let.append(row[3]))
    FaultKeywords(context).fault_should_raise_no_alarm(FaultKind.FROZEN, Target("worker-1"), timedelta(seconds=said))
    assert let == [timedelta(seconds=lasted)]


def test_a_dashboard_that_is_turned_off_is_not_killed(context, monkeypatch):
    monkeypatch.setattr("sage_harness.steps.faults.kind_of", lambda _: SimpleNamespace(unsupported_reason=lambda _: ""))
    context.cluster.config.set("head.dashboard", False)
    with pytest.raises(SkipExecution, match=r"head\.dashboard is false"):
        FaultKeywords(context).inject_fault(FaultKind.DASHBOARD_KILLED, Target("the head"))


def test_a_fault_lasts_longer_on_slow_nodes_without_a_supervisor_too(context, monkeypatch):
    durations, context.is_supervised = [], False
    monkeypatch.setattr("sage_harness.waiting._slowdown_factor", 3.0)
    monkeypatch.setattr(FaultKeywords, "raylets", lambda _: {})
    monkeypatch.setattr(FaultKeywords, "_check_task", lambda *_: None)
    monkeypatch.setattr(
        FaultRowRunner,
        "inject_without_supervisor",
        lambda *given: durations.append(given[1].fault_duration) or [],
    )
    FaultKeywords(context).fault_should_be_repaired(FaultKind.FROZEN, Target("worker-1"), timedelta(seconds=5))
    assert durations == [timedelta(seconds=15)]


@pytest.mark.parametrize("is_supervised", [True, False])
@pytest.mark.parametrize(("slowdown", "checks"), [(1.5, 3), (9.0, 2)])
def test_restarted_nodes_get_a_task_in_each_row_or_on_slow_labs_in_each_table(
    is_supervised, slowdown, checks, context, monkeypatch
):
    checked, variables, context.is_supervised = [], {}, is_supervised
    raylets = ({"head": (age,), "worker-1": (age,), "worker-2": ("kept",), "spare": ()} for age in ["old", "new"] * 3)
    monkeypatch.setattr("sage_harness.waiting._slowdown_factor", slowdown)
    monkeypatch.setattr(faults, "BuiltIn", lambda: SimpleNamespace(get_variable_value=variables.get))
    monkeypatch.setattr(faults, "assert_nodes_run_a_task", lambda _, nodes: checked.append(nodes))
    monkeypatch.setattr(FaultKeywords, "raylets", lambda _: next(raylets))
    monkeypatch.setattr(FaultRowRunner, "inject_and_await_recovery", lambda *_: [Repair("head", "fence")])
    keywords = FaultKeywords(context)
    for table in ("first", "first", "second"):
        variables["${TEST NAME}"] = table
        keywords.fault_should_be_repaired(FaultKind.FROZEN, Target("the head"))
    assert checked == [{"head", "worker-1"}] * checks


@pytest.mark.parametrize("is_healed", [True, False])
@pytest.mark.parametrize(
    ("kind", "age", "has_ended"), [("power cut", 301, True), ("power cut", 200, False), ("raylet killed", 301, False)]
)
def test_a_test_that_outlasts_its_fault_does_not_pass(monkeypatch, kind, age, has_ended, is_healed):
    fault = Mock(kind=FaultKind(kind), targets=("head",), injected_at={"head": time.monotonic() - age})
    fault.record.lease = 300.0
    monkeypatch.setattr(faults, "inject_faults", lambda *_: [fault])
    monkeypatch.setattr(faults, "heal_all", lambda _: [])
    context = Context()
    context._lab = Mock()
    keywords = FaultKeywords(context)
    keywords.inject_fault(kind, Target("the head"))
    if is_healed:
        keywords.heal_every_fault()
        fault.injected_at["head"] -= 1000  # time after the healing does not count
    problems = AccountListener(context).pop_problems(Mock(passed=True, failed=False))
    assert [(type(one), "ended by itself" in str(one)) for one in problems] == [(InconclusiveError, True)] * has_ended


@pytest.mark.parametrize(
    "kind", ["raylet killed", "power cut", "dependency killed", "disk full + reboot", "rolling restart"]
)
def test_only_a_fault_that_kills_nothing_needs_a_duration(kind):
    row = {"kind": kind, "target": "worker-1", "options": {}, "lasting": timedelta()}
    check_timed_fault_arguments(row)
    check_timed_fault_arguments(row | {"kind": "isolated", "lasting": timedelta(seconds=1)})
    with pytest.raises(ValueError, match="0 s of it test nothing"):
        check_timed_fault_arguments(row | {"kind": "isolated"})


@pytest.mark.parametrize(
    ("hit", "seen", "polls", "has_recovered"),
    [
        ("b", "b", ["a"], False),
        ("", "", ["a"], False),
        ("a", "", ["a"], True),
        ("h", "", ["a"], True),
        ("b", "a", ["a"], True),
        ("b", "", ["", "a"], True),
    ],
)
def test_a_worker_recovers_only_from_something(tmp_path, hit, seen, polls, has_recovered):
    context = Mock(is_supervised=True)
    context.lab.configure_mock(
        config_path=tmp_path / "c.yaml", directory=tmp_path, nodes=[SimpleNamespace(name="h", role="head")]
    )
    context.cluster.status_cluster.side_effect = [Mock(active_workers=list(names)) for names in polls]
    context.timeline.get_recording.return_value.faults = [Mock(targets=list(hit))]
    context.timeline.test_start_time = 0.0
    context.operations.journal.last.return_value = [{"event": "observed", "node": one, "monotonic": 1} for one in seen]
    with nullcontext() if has_recovered else pytest.raises(InconclusiveError, match="nothing to recover from"):
        await_worker_recovery(context, "a", timedelta(seconds=10))
