"""A job is run again if its node died just after one task had ended, and before the next began."""

from collections import Counter
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from sage_apps.jobs import survival as job_steps
from sage_apps.jobs.activity import NodeActivity
from sage_apps.jobs.losses import OutcomeCounts
from sage_apps.jobs.verdict import JobRun
from sage_apps.observers.components import Component, PlacementHistory
from sage_apps.session import ApplicationSession
from sage_harness.observers.row_recorder import RowRecorder
from sage_harness.observers.timeline import Timeline
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import EACH_COMPONENT, Target
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault
from sage_results.recording.verdict import InconclusiveError, WrongResultError

UNHARMED = {"finished": {"step": 6}}
RETRIED = {"finished": {"step": 6}, "interrupted": {"step": 1}}
LOST = {"finished": {"step": 5}, "failed": {"step": 1}, "interrupted": {"step": 1}}


@pytest.fixture(params=[EACH_COMPONENT, Target("worker-1")], ids=str)
def count_runs(request, monkeypatch):
    """Return a function that checks a job whose runs under the fault have the given tallies, and counts those runs."""

    def check(kind, *tallies, component_kind="task", task_name="step", injected=104.1, started=100.0, rows=None):
        remaining = [UNHARMED, *tallies]

        def inject(_job, _row, injection, _running_job):
            injection.was_delayed = bool(injection.delay_seconds)
            injection.faults.append(Fault("f1", kind, ("worker-1",), injected=injected))

        def run(on_started, timeout_seconds):
            if timeout_seconds:
                on_started(None)
            return JobRun(
                SimpleNamespace(status=0, seconds=10.0, output="", errors=""),
                NodeActivity({"worker-1": [(started, 104.0)]}),
                PlacementHistory(
                    [(started, {Component(component_kind, task_name): Counter(["worker-1"])}), (104.0, {})]
                ),
                OutcomeCounts.from_run("", [Event(110.0, "tally", "head", remaining.pop(0))]),
                {},
                110.0,
            )

        monkeypatch.setattr(job_steps, "JobRunner", lambda *_: MagicMock(run=run))
        monkeypatch.setattr(job_steps, "skip_if_any_fault_unsupported", lambda *_: None)
        monkeypatch.setattr(job_steps.JobFaultInjector, "inject_when_target_busy", inject)
        monkeypatch.setattr(job_steps.RowSummary, "_keepalive_ms", "10000")
        job = MagicMock(describe_problem=lambda *_: "", expected_status=0, expected_text="", result_file_patterns=())
        context = MagicMock(is_supervised=False, rows=rows or MagicMock())
        submitted = job_steps.SubmittedJob(ApplicationSession(context), job, timedelta(minutes=1))
        submitted.check_survival(ScenarioRow(Faults(kind), request.param, timedelta(0), "", Moment(), {}), [])
        return len(tallies) - len(remaining)

    return check


@pytest.mark.parametrize("kind", ["power cut", "raylet killed"])
def test_a_fragile_job_fails_although_the_first_fault_missed(count_runs, kind):
    with pytest.raises(WrongResultError, match="lost 1 call of step"):
        count_runs(kind, UNHARMED, LOST, UNHARMED)


def test_a_retried_task_proves_the_hit(count_runs):
    assert count_runs("power cut", RETRIED, LOST) == 1


def test_a_task_with_a_custom_name_is_hit_if_any_task_was_interrupted(count_runs):
    assert count_runs("power cut", UNHARMED, RETRIED, LOST, task_name="ReadRange->Map") == 2


@pytest.mark.parametrize(
    ("count_runs", "expected_runs"), [(EACH_COMPONENT, 2), (Target("worker-1"), 1)], indirect=["count_runs"], ids=str
)
def test_interrupting_another_task_is_a_hit_on_the_node_but_not_on_the_component(count_runs, expected_runs):
    other_task_retried = {**UNHARMED, "interrupted": {"load": 1}}
    assert count_runs("power cut", other_task_retried, RETRIED, LOST) == expected_runs


@pytest.mark.parametrize("count_runs", [EACH_COMPONENT], indirect=True, ids=str)
def test_a_lost_task_is_reported_as_hit_even_if_it_started_after_the_injection(count_runs):
    with pytest.raises(WrongResultError, match="\nhit: task step"):
        count_runs("power cut", LOST, injected=99.0)


def test_a_freeze_need_not_interrupt_a_task(count_runs):
    assert count_runs("frozen", UNHARMED, LOST) == 1


def test_an_actor_is_hit_without_an_interrupted_task(count_runs):
    assert count_runs("power cut", UNHARMED, LOST, component_kind="actor") == 1


def test_a_job_without_task_events_is_not_repeated(count_runs):
    assert count_runs("power cut", {}, LOST) == 1


@pytest.mark.parametrize("kind", ["raylet killed", "worker process killed"])
def test_tasks_that_end_in_time_three_times_prove_nothing(count_runs, kind):
    with pytest.raises(InconclusiveError, match=r"never hit task step|interrupted no task"):
        count_runs(kind, *[UNHARMED] * 3)


@pytest.mark.parametrize("count_runs", [EACH_COMPONENT], indirect=True, ids=str)
def test_a_job_of_a_few_instant_tasks_passes_only_if_one_was_interrupted(count_runs):
    assert count_runs("raylet killed", UNHARMED, RETRIED, started=103.9) == 2
    with pytest.raises(InconclusiveError, match="interrupted no task"):
        count_runs("raylet killed", UNHARMED, UNHARMED, UNHARMED, started=103.9)


def test_a_job_records_each_run_with_its_promises_and_figures(count_runs):
    rows = RowRecorder(Timeline())
    with pytest.raises(WrongResultError) as raised:
        count_runs("power cut", UNHARMED, LOST, rows=rows)
    rows.end_keyword(0, raised.value)
    (row,) = rows.pop_finished()
    assert [one.promises[0].state for one in row.injections] == ["held", "broken"]
    assert "finished calls 5 (6 without faults)" in map(str, row.injections[-1].figures)
    assert "max_retries" in row.advice[0]
