"""Whose failure it is when this machine withheld the CPU, and when the application itself failed."""

from __future__ import annotations

import time
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from sage_apps.judge.history import make_promises_event
from sage_apps.judge.judge import evaluate_history
from sage_apps.services.serve_status import ServeStatus
from sage_apps.workloads.runner import WorkloadRunner
from sage_harness.blame import reclassify_if_cpu_starved
from sage_harness.observers import starvation
from sage_harness.observers.host_stall import StallMonitor
from sage_lab.machine import cgroups
from sage_results.recording.verdict import (
    ApplicationError,
    AttemptResult,
    DeadlineError,
    InfraError,
    Outcome,
    WrongResultError,
    explain_verdict,
)
from SageLibrary.listeners.verdict import VerdictListener
from tests.support.histories import begun

LATE = [
    "the state of worker-1 was 'stopped', should be 'running' within 60 s; seen: 'stopped' from 0.0 s on",
    "'start cluster' failed:\nhead: ray start did not end within 120 s",
    "'start cluster' took 95.0 s, should be 60 s or less",
    "it was detected after 2.10 s, should be 1 s",
    "Test timeout 3 minutes exceeded.",
]
WRONG = [
    WrongResultError("tasks 3 was answered '8', should be '9'\ntasks stalled for 9.0 s"),
    ApplicationError("the job fails without any fault: TimeoutError"),
    AssertionError("the active workers were worker-1, should be worker-1, worker-2"),
    AssertionError("the setting timeout was '3', should be '5'"),
]


@pytest.mark.parametrize("message", LATE)
def test_a_missed_deadline_is_infra_only_when_the_lab_lost_much_time(message):
    error = DeadlineError(message)
    assert isinstance(reclassify_if_cpu_starved(error, starved_seconds=50, elapsed_seconds=60), InfraError)
    assert reclassify_if_cpu_starved(error, starved_seconds=2.5, elapsed_seconds=60) is error


@pytest.mark.parametrize("error", WRONG)
def test_starvation_excuses_no_wrong_result(error):
    assert reclassify_if_cpu_starved(error, starved_seconds=59, elapsed_seconds=60) is error


@pytest.mark.parametrize(("starved_seconds", "expected"), [(50, InfraError), (5, WrongResultError)])
def test_a_state_that_rests_on_a_timeout_is_infra_only_under_starvation(starved_seconds, expected):
    error = WrongResultError("the state of head was 'unreachable', should be 'running'")
    assert type(reclassify_if_cpu_starved(error, starved_seconds, 60, follows_timeout=True)) is expected


@pytest.mark.parametrize(("faults", "seconds"), [([], 7), (["frozen"], 7), (["cpu hog"], 2)])
def test_the_load_inside_guests_counts_unless_the_test_asked_for_it(monkeypatch, faults, seconds):
    lab = MagicMock(
        **{"starved_seconds.return_value": 2, "watch_guest_load.return_value.count_seconds.return_value": 5}
    )
    monkeypatch.setattr(starvation, "active", lambda _: [MagicMock(**{"kind.value": name}) for name in faults])
    assert starvation.StarvationMeter(lab).count_seconds() == seconds


@pytest.mark.parametrize(
    ("message", "shows_error"),
    [("", False), ("A has 1 replicas that have taken more than 30s to initialize.", False), ("KeyError: 1", True)],
)
def test_a_slow_start_is_no_error_of_the_application(message, shows_error):
    status = ServeStatus({"app": {"state": "DEPLOYING", "message": message, "deployments": {}}})
    assert status.shows_error is shows_error


def test_only_starvation_since_the_moment_counts():
    total = [7.0]
    pulse = StallMonitor(lambda: total[0])
    moment = time.monotonic()
    total[0] += 3
    assert pulse.seconds_lost_since(moment) == 3


def test_starvation_is_the_time_in_which_the_whole_group_waited(tmp_path, monkeypatch):
    monkeypatch.setattr(cgroups, "list_hierarchies", lambda: [tmp_path / "v1", tmp_path])
    assert cgroups.read_cpu_stall_seconds("lab") == 0
    (tmp_path / "lab").mkdir()
    (tmp_path / "lab/cpu.pressure").write_text("some avg10=1.00 total=9000000\nfull avg10=0.50 total=2500000\n")
    assert cgroups.read_cpu_stall_seconds("lab") == 2.5


def test_an_application_that_does_not_start_is_not_blamed_on_the_managers():
    own = "Parent suite setup failed:\nApplicationError: the application shop:app did not start"
    own = AttemptResult(Outcome.FAILED, own)
    assert explain_verdict([own, own]).startswith("the application failed without any fault")
    assert "its managers or the application" in explain_verdict(
        [own, AttemptResult(Outcome.FAILED, "'start cluster' failed")]
    )


@pytest.mark.parametrize("promise", ["lose nothing", "fail as documented"])
@pytest.mark.parametrize(
    ("request_error", "lost_seconds", "expected"),
    [("", 50, InfraError), ("", 0, DeadlineError), ("ValueError", 50, WrongResultError)],
)
def test_starvation_during_a_workload_excuses_only_missing_answers(
    monkeypatch, promise, request_error, lost_seconds, expected
):
    monkeypatch.setattr("sage_harness.blame.is_lab_complete", lambda _: True)
    history = begun(3)
    request = history.ask(3, 101)
    if request_error:
        history.add(102, "failed", request=request, error=request_error)
    history.events.append(make_promises_event(100, [promise]))
    starved_seconds = [0.0]
    monitor = StallMonitor(lambda: starved_seconds[0])
    runner = WorkloadRunner(
        SimpleNamespace(
            context=SimpleNamespace(lab=SimpleNamespace(name="lab"), stall_monitor=monitor, fault_observers=[])
        )
    )
    runner.start_request_source(object)
    runner.stop_and_evaluate = lambda _: evaluate_history(history.as_history())
    starved_seconds[0] += lost_seconds
    with pytest.raises(AssertionError, match="tasks 3") as raised:
        runner.stop_and_check_promises([promise])
    assert raised.type is expected


@pytest.mark.parametrize(
    ("retried", "suffix", "lost_seconds", "is_infra"),
    [
        ("for 1 minute", "", 50, True),
        ("for 1 minute", "", 0, False),
        ("3 times", "", 50, False),
        ("for 1 minute", "\n\nAlso teardown failed:\n8 != 9", 50, False),
    ],
)
def test_a_polling_timeout_is_infra_under_starvation(monkeypatch, retried, suffix, lost_seconds, is_infra):
    monkeypatch.setattr("sage_harness.blame.is_lab_complete", lambda _: True)
    context = MagicMock()
    context.stall_monitor.seconds_lost_since.return_value = lost_seconds
    listener = VerdictListener(SimpleNamespace(context=context, warm=None))
    message = f"Keyword 'Job Should Run' failed after retrying {retried}. The last error was: 0 != 1{suffix}"
    result = SimpleNamespace(status="FAIL", message=message)
    listener.start_test(MagicMock(), result)
    listener._reclassify_timeout(result)
    assert result.message.startswith("InfraError") is is_infra


@pytest.mark.parametrize("is_removed", [True, False])
def test_a_failed_setup_is_infra_if_the_lab_was_being_removed(monkeypatch, is_removed):
    monkeypatch.setattr("sage_harness.blame.is_lab_complete", lambda _: not is_removed)
    context = MagicMock()
    context.stall_monitor.seconds_lost_since.return_value = 0
    result = SimpleNamespace(status="FAIL", message="Parent suite setup failed:\n'start cluster' failed")
    VerdictListener(SimpleNamespace(context=context, warm=None))._reclassify_timeout(result)
    assert result.message.startswith("InfraError") is is_removed


@pytest.mark.parametrize(
    ("stall_seconds", "lost_seconds", "answer", "expected"),
    [
        (10.4, 2, 9, InfraError),
        (10.4, 0.6, 9, DeadlineError),  # the controller alone takes this much
        (15, 3, 9, DeadlineError),  # too long even without the starvation
        (30, 15, 9, InfraError),  # too long without it, but nothing can be measured under such load
        (30, 15, 8, WrongResultError),
        (10.4, 2, 8, WrongResultError),
    ],
)
def test_a_stall_is_infra_if_it_meets_its_limit_without_starvation(stall_seconds, lost_seconds, answer, expected):
    history = begun(3)
    request = history.ask(3, 101, expects=9)
    history.execute(request, "worker-1", 101.1)
    history.answer(request, 101 + stall_seconds, answer)
    history.events.append(make_promises_event(100, ["stall at most 10 s"]))
    monitor = SimpleNamespace(subtract_lost_time=lambda start, seconds: seconds - lost_seconds * (start == 101))
    with pytest.raises(AssertionError, match="stalled for") as raised:
        WorkloadRunner(SimpleNamespace(context=SimpleNamespace(stall_monitor=monitor))).raise_unless_passed(
            evaluate_history(history.as_history())
        )
    assert raised.type is expected
