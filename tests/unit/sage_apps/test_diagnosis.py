"""Advice follows from what happened, and names no setting that the application has."""

from datetime import timedelta

import pytest

from sage_apps.observers.advice import USED_UP_FAILURES_ADVICE, get_error_advice
from sage_apps.observers.fates import ActorFate, ActorOutcome
from sage_apps.observers.job_output import get_last_line
from sage_apps.services.diagnosis import LOST_REQUESTS_ADVICE, UNNOTICED_CHILD_ADVICE, Diagnosis
from sage_apps.services.serve_status import ServeStatus
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target

LOST_REPLICA = {"replaced_deployments": ["Model"], "has_lost_requests": True}


def advise(promise, fault="power cut", replicas=2, hit=0, settings=None, **evidence):
    deployments = {
        "Model": {"replicas": {"RUNNING": replicas}, **(settings or {})},
        "Spared": {"replicas": {"RUNNING": 1}},
    }
    row = ScenarioRow(Faults(fault), Target("worker-1"), timedelta(0), "", Moment(), {})
    status = ServeStatus({"app": {"deployments": deployments}})
    return Diagnosis(row, [promise], status, {"Model": hit} if hit else {}, **evidence).advise()


def test_the_advice_names_each_deployment_with_the_weakness():
    hints = advise("lose nothing", replicas=1, hit=1, settings={"max_replicas_per_node": 1})
    assert hints == [
        "Model has one replica: set num_replicas to 2 or more",
        "this fault spared Spared, but one replica is too few there as well",
    ]
    assert "all replicas of Other ran on one" in str(advise("lose nothing", hit=2, crowded_deployments=["Other"]))
    assert "Spared" not in str(advise("lose nothing", **LOST_REPLICA))
    assert "from 2 to 1" in advise("lose nothing", hit=2, settings={"max_replicas_per_node": 2})[0]


@pytest.mark.parametrize("promise", ["be right", "lose no write", "answer again"])
def test_more_replicas_are_no_cure_for_lasting_damage(promise):
    assert "num_replicas" not in str(advise(promise, replicas=1, hit=1))


def test_health_checks_are_not_lowered_twice():
    assert "lower health_check_period_s and health_check_timeout_s" in advise("lose nothing", **LOST_REPLICA)[0]
    settings = {"health_check_period_s": 1, "health_check_timeout_s": 2}
    assert advise("lose nothing", settings=settings, **LOST_REPLICA) == [LOST_REQUESTS_ADVICE]


def test_a_health_check_is_advised_only_if_the_replica_stayed():
    assert advise("answer again", "child processes killed") == [UNNOTICED_CHILD_ADVICE]
    (hint,) = advise("lose nothing", "child processes killed", **LOST_REPLICA)
    assert ("check_health" in hint, "lower health_check_period_s" in hint) == (False, True)


@pytest.mark.parametrize(("promise", "wanted"), [("be right", "lost its state"), ("stall at most 5 s", "was away")])
def test_a_restarted_actor_needs_no_restarts(promise, wanted):
    (hint,) = advise(promise, actors=[ActorFate("Store", ActorOutcome.RESTARTED, -1)])
    assert (wanted in hint, "max_restarts" in hint) == (True, False)


@pytest.mark.parametrize("limit", [0, 2])
def test_training_that_has_max_failures_is_told_to_raise_it(limit):
    train = f"Error count: {limit + 1} (max allowed: {limit})\nWorkerGroupError"
    tune = "Trial task failed for trial a_0\n" * (limit + 1) + "Trials did not complete"
    assert [get_error_advice(output) == [USED_UP_FAILURES_ADVICE] for output in (train, tune)] == [bool(limit)] * 2


def test_replicas_that_wait_for_resources_are_not_blamed_on_an_actor():
    (hint,) = advise("answer again", settings={"min_replicas": 0}, starved_replicas=[("Model", {"CPU": 2})] * 3)
    assert "(3 of Model for 2 CPU): lower max_replicas" in hint


def test_a_missing_module_is_named():
    assert "the module daft is" in get_error_advice("ModuleNotFoundError: No module named 'daft.io'")[0]


def test_a_bare_prefix_is_no_last_output():
    assert get_last_line("step 3\n\x1b[36m(Worker pid=7)\x1b[0m \n") == "step 3"
