"""A target chooses the actor of a fault, and an eviction's result states its assumption."""

from datetime import timedelta
from unittest.mock import MagicMock

import pytest

from sage_harness.observers.row_recorder import RowRecorder
from sage_harness.steps import faults as steps
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.target import Target
from sage_lab import LabNode


@pytest.mark.parametrize(
    ("faults", "target", "options", "actor"),
    [
        ("actor killed", "the node of actor Store", {}, "store"),
        ("actor killed", "the node of actor Store", {"actor": "Other"}, "Other"),
        ("actor killed", "a node with a replica", {}, "ServeReplica"),
        ("frozen + child processes killed", "the node of actor A + a node with a replica of B", {}, "b"),
        ("actor killed", "worker-1", {}, None),
        ("power cut", "the node of actor Store", {}, None),
    ],
)
def test_a_target_names_the_actor(faults, target, options, actor):
    assert Faults.parse(faults).add_actor_option(Target.parse(target), options).get("actor") == actor


def test_a_second_actor_is_refused():
    with pytest.raises(ValueError, match="a row for each"):
        Faults("actor killed").add_actor_option(Target.parse("the node of actor A + the node of actor B"), {})


@pytest.mark.parametrize(("fault", "notes"), [("evicted", (steps.EVICTION_NOTE,)), ("power cut", ())])
def test_an_eviction_says_once_that_it_assumes_a_drain(monkeypatch, fault, notes):
    monkeypatch.setattr(steps, "skip_if_any_fault_unsupported", MagicMock())
    monkeypatch.setattr(steps, "inject_on_nodes", lambda *_: MagicMock(injected_at={"": 0}, effective_at={"": 0}))
    context = MagicMock(rows=RowRecorder(MagicMock()), fault_hooks=[])
    context.machines = [LabNode(name, "worker", "c", "h") for name in ("worker-1", "worker-2")]
    context.rows.begin(fault)
    for worker in ("worker-1", "worker-2"):
        steps.inject_and_heal(context, Faults(fault), Target(worker), timedelta(0), {})
    assert context.rows.draft.notes == notes


@pytest.mark.parametrize(("slowdown", "lease"), [(1.0, 300.0), (6.0, 1800.0)])
def test_a_fault_outlasts_the_scaled_limits_of_a_slow_lab(monkeypatch, slowdown, lease):
    monkeypatch.setattr("sage_harness.waiting._slowdown_factor", slowdown)
    monkeypatch.setattr(steps, "inject", inject := MagicMock())
    steps.inject_on_nodes(MagicMock(), steps.FaultKind.UNPLUGGED, ["worker-1"], timedelta(0), {})
    assert inject.call_args.kwargs["lease"] == lease
