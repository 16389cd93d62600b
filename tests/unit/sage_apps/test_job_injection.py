"""When and how often a job gets its fault, and whether an actor that died was hit."""

import math
from collections import Counter
from datetime import timedelta
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from sage_apps.driver import ProgramResult
from sage_apps.jobs import injection, survival
from sage_apps.jobs.activity import NodeActivity
from sage_apps.jobs.losses import OutcomeCounts
from sage_apps.jobs.training import Report, TrainingHistory
from sage_apps.jobs.verdict import JobRun
from sage_apps.observers.components import Component, PlacementHistory
from sage_apps.session import ApplicationSession
from sage_apps.spec.job import Job
from sage_apps.spec.sources import ApplicationSources
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import EACH_COMPONENT, Target
from sage_results.recording.events import Event
from sage_results.recording.recording import Fault
from sage_results.recording.verdict import InconclusiveError

PLACEMENT = {Component("actor", "Puller"): Counter(["worker-1"])}
DEAD = {"dead": {"Puller": 1}}


@pytest.fixture
def check(monkeypatch):
    """Return a function that checks a row, and returns its message and steps. The job ends after three faults."""

    def check_row(*, times=1, when="0 s", saves=False, tally=None, title="Puller", expect=""):
        steps, faults = [], []

        def inject(*_):
            steps.append("fault")
            faults.append(Fault("f", "raylet killed", ("worker-1",), injected=1.0))
            return faults[-1:]

        def has_checkpoint_for(_nodes, since):
            steps.append("wait" if steps[-1:] != ["wait"] else "first" if since == -math.inf else "new")
            return steps[-1] != "wait"

        def run(on_started, timeout_seconds):
            faults.clear()
            job = MagicMock(has_checkpoint_for=has_checkpoint_for)
            job.query_placement = lambda _: {} if len(faults) == 3 else PLACEMENT
            job.driver.read_file = lambda _: "0" * (len(faults) == 3)
            if timeout_seconds:
                on_started(job)
            events = [Event(0, "busy", "", {}), Event(0, "titles", "", {"titles": {"7": title}})]
            return JobRun(
                ProgramResult(0, "done", "", 2),
                NodeActivity.from_events({"worker-1": events}),
                PlacementHistory([(0, PLACEMENT)]),
                OutcomeCounts.from_run("", [Event(2, "tally", "", (faults and tally) or {})]),
                {},
                2,
                training=TrainingHistory([[[Report(index / 5, "p", index, saves) for index in range(1, 9)]]]),
            )

        monkeypatch.setattr(survival, "JobRunner", lambda *_: MagicMock(run=run))
        monkeypatch.setattr(injection, "inject_and_heal", inject)
        monkeypatch.setattr(survival, "skip_if_any_fault_unsupported", lambda *_: None)
        monkeypatch.setattr(survival, "FAULT_DELAY_FRACTION_BY_ATTEMPT", (0, 0, 0))
        monkeypatch.setattr(Target, "nodes", lambda *_: ["worker-1"])
        job = Job("job", ApplicationSources(Path(), (), {}), expected_text=expect)
        submitted = survival.SubmittedJob(ApplicationSession(MagicMock(is_supervised=False)), job, timedelta(minutes=1))
        row = ScenarioRow(
            Faults("raylet killed"), EACH_COMPONENT, timedelta(0), "", Moment.parse(when), {}, times=times
        )
        return submitted.check_survival(row, []), steps

    return check_row


def test_each_fault_waits_for_a_new_checkpoint(check):
    message, steps = check(saves=True, times=2)
    assert steps == ["wait", "first", "fault", "wait", "new", "fault"]
    assert "the fault came 2 times" in message


@pytest.mark.parametrize("arguments", [{"saves": False}, {"saves": True, "when": "0.01 s"}])
def test_no_checkpoint_is_awaited_if_none_comes_or_the_moment_is_chosen(check, arguments):
    assert check(**arguments)[1] == ["fault"]


def test_too_few_repetitions_are_inconclusive(check):
    with pytest.raises(InconclusiveError, match="only 3 of 4 times"):
        check(times=4)


@pytest.mark.parametrize(
    ("arguments", "runs"),
    [
        ({"tally": DEAD, "title": "Puller.__init__"}, 1),
        ({"tally": {**DEAD, "unfinished": {"Puller.pull": 1}}}, 1),
        ({"tally": DEAD, "expect": "done"}, 3),
    ],
)
def test_an_actor_that_pulls_its_work_is_hit(check, arguments, runs):
    message, steps = check(**arguments)
    assert ("\nhit: actor Puller" in message, len(steps)) == (True, runs)


def test_the_death_of_an_idle_actor_proves_nothing_without_a_result(check):
    with pytest.raises(InconclusiveError, match="actor Puller died for good"):
        check(tally=DEAD)
