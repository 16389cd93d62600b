"""A row says truly what its fault hit, or why it was not injected."""

from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest

from sage_apps.jobs.activity import NodeActivity
from sage_apps.jobs.hits import FaultHits
from sage_apps.jobs.injection import FaultInjection
from sage_apps.observers.components import Component, PlacementHistory
from sage_apps.observers.fates import ActorFate, ActorOutcome, Fates
from sage_apps.session import ApplicationSession
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import Target
from sage_results.recording.recording import Fault
from sage_results.recording.verdict import InconclusiveError

NODES = [SimpleNamespace(name=name, role=name.partition("-")[0]) for name in ("head", "worker-1", "worker-2")]


def make_run(busy_node="worker-1", dead=()):
    fates = Fates([ActorFate(name, ActorOutcome.DEAD) for name in dead])
    return SimpleNamespace(
        activity=NodeActivity({busy_node: [(1.0, 1.06)]}),
        placement_history=PlacementHistory([]),
        outcome_counts=SimpleNamespace(fates=fates, find_interrupted_tasks=lambda _: set()),
    )


def make_hits(run, baseline=None, target="worker-1", when="0 s", **injection):
    session = ApplicationSession(MagicMock(machines=NODES))
    row = ScenarioRow(Faults("raylet killed"), Target(target), timedelta(0), "", Moment.parse(when), {})
    return FaultHits(session, row, FaultInjection(lambda _: None, 0.0, **injection), run, baseline or make_run())


@pytest.mark.parametrize(
    ("busy_node", "arguments", "reason"),
    [
        ("worker-1", {}, "too short"),
        ("worker-2", {"target": "the busiest worker"}, "too short"),
        ("worker-1", {"when": "20 s"}, "at the chosen moment"),
        ("worker-1", {"awaits_checkpoint": True}, "before a checkpoint"),
        ("worker-2", {}, "it had work on worker-2: target that"),
        ("head", {"target": "the busiest worker"}, "it had work on head: target that"),
    ],
)
def test_another_target_is_advised_only_if_this_one_had_no_work(busy_node, arguments, reason):
    with pytest.raises(InconclusiveError, match=reason):
        make_hits(make_run(busy_node), **arguments).check_targets_were_busy()


def test_an_actor_that_the_fault_killed_is_hit_although_it_was_not_seen_there():
    faults = [Fault("f", "raylet killed", ("worker-1",), injected=1.0)]
    hits = make_hits(make_run(dead=["Starting", "Crashing"]), make_run(dead=["Crashing"]), faults=faults)
    assert hits.find_hit_components([]) == {Component("actor", "Starting")}
