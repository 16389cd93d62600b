"""Faults hit every component, and a shortage of resources is told from an ordinary queue."""

from collections import Counter

import pytest

from sage_apps.observers.components import (
    ACTOR_KIND,
    DEPLOYMENT_KIND,
    PLACEMENT_GROUP_KIND,
    TASK_KIND,
    Component,
    PlacementHistory,
    find_worker_with_most_instances,
)
from sage_apps.observers.coverage import FaultCoverage
from sage_apps.observers.shortage import (
    HEAD_RESOURCE,
    IMPLICIT_RESOURCE_PREFIX,
    describe_persistent_resource_shortage,
)
from sage_results.recording.events import Event
from sage_results.recording.verdict import InconclusiveError, WrongResultError

DOOR, LEDGER, STORE = (
    Component(DEPLOYMENT_KIND, "Door"),
    Component(DEPLOYMENT_KIND, "till:Ledger"),
    Component(ACTOR_KIND, "Store"),
)
READ, WRITE = Component(TASK_KIND, "read"), Component(TASK_KIND, "write")


def test_the_gcs_and_process_titles_give_the_placement():
    actors = [("ServeReplica:default:Door", "a", 1), ("ServeReplica:default:Door", "b", 1)]
    actors += [("ServeReplica:till:Ledger", "b", 2), ("main.<locals>.Store", "h", 3)]
    gcs = [Event(1, "placement", "", {"actors": actors, "groups": [("tune_0123abcd", {"CPU": 1.0}, "a")]})]
    titles = [
        Event(at, "titles", "", {"titles": own})
        for at, own in ((2, {"1": "Door.call", "7": "read", "8": "Store"}), (5, {}))
    ]
    history = PlacementHistory.from_events(gcs, {"w1": titles}, {"a": "w1", "b": "w2", "h": "head"})
    group = Component(PLACEMENT_GROUP_KIND, "bundle of 1 CPU")
    assert history.get_peak_instance_counts() == {DOOR: 2, LEDGER: 1, STORE: 1, group: 1, READ: 1}
    assert history.seconds_on_workers(9) == {DOOR: 8, LEDGER: 8, group: 8, READ: 3}
    assert [READ in history.find_components_on_nodes_during(["w1"], at, at + 0.2) for at in (1, 1.9, 4.9, 6)] == [
        False,
        True,
        True,
        False,
    ]
    assert [
        find_worker_with_most_instances(history.latest_placement, one, [LEDGER]) for one in (DOOR, group, STORE)
    ] == [
        "w2",
        "w1",
        None,
    ]


def coverage_of(seconds, *others):
    coverage = FaultCoverage()
    coverage.record_components(Counter([*seconds, *others]), seconds)
    return coverage


def targets(coverage, *, hits=True):
    with coverage.track_scenario():
        while target := coverage.take_next_target():
            coverage.hit_components |= {target} if hits else set()
            yield target


def test_the_rarest_component_comes_first_and_rows_take_tasks_in_turn():
    coverage = coverage_of({DOOR: 9, LEDGER: 9, READ: 5, WRITE: 2}, DOOR, STORE)
    assert list(targets(coverage)) == [LEDGER, DOOR, READ]
    assert coverage.summary.endswith("not hit: actor Store (on the head), task write")
    assert list(targets(coverage)) == [LEDGER, DOOR, WRITE]


def test_a_task_that_is_hit_in_passing_does_not_take_anothers_turn():
    coverage = coverage_of({READ: 5, WRITE: 2})
    list(targets(coverage))
    with coverage.track_scenario():
        coverage.hit_components.add(READ)
        assert [coverage.take_next_target(), coverage.take_next_target()] == [WRITE, None]


def test_a_task_that_has_become_too_short_is_still_listed():
    coverage = coverage_of({READ: 5, WRITE: 2})
    coverage.record_early_job_finish(READ, {WRITE: 2})
    assert list(targets(coverage)) == [WRITE]
    assert coverage.summary.endswith("not hit: task read (too short-lived)")


def test_tasks_with_new_names_in_each_run_are_not_chased():
    coverage, runs = coverage_of({READ: 5}), 0
    with coverage.track_scenario():
        while runs < 10 and (target := coverage.take_next_target()):
            runs += 1
            coverage.record_early_job_finish(target, {READ._replace(name=f"chunk-{runs}"): 5})
    assert (runs, coverage.has_changing_task_names, coverage.summary) == (2, True, "")


def test_a_missed_component_is_no_pass():
    with pytest.raises(InconclusiveError, match="never hit actor Store"):
        list(targets(coverage_of({STORE: 9}), hits=False))
    with pytest.raises(InconclusiveError, match="Ledger ran only on the head"):
        list(targets(coverage_of({DOOR: 9}, LEDGER)))


def test_a_failure_keeps_its_type_and_names_the_rest():
    with pytest.raises(WrongResultError, match="wrong\nnot hit: actor Store"), coverage_of({STORE: 9}).track_scenario():
        raise WrongResultError("wrong")


REPLICA = {"CPU": 0.1, f"{IMPLICIT_RESOURCE_PREFIX}a": 1}


def demands(seconds, *, progresses=False, **details):
    nodes = [{HEAD_RESOURCE: 1}, *[{"CPU": 1, "memory": 2**30}] * 2]
    usual = {"requests": [], "groups": [], "spread": 0, "actors": [], "total": nodes, "free": nodes, "running": 0}
    return [
        Event(at, "demand", "", usual | {"starting": [], "finished": at * progresses} | details)
        for at in range(seconds + 1)
    ]


@pytest.mark.parametrize(
    ("events", "option"),
    [
        (demands(5, requests=[{"CPU": 2}]), "cpus=2"),
        (demands(5, requests=[{"CPU": 1, "GPU": 0.5}]), "gpus=1"),
        (demands(5, requests=[{"memory": 3e9}]), "memory=3GiB"),
        (demands(5, requests=[{"CPU": 2}], actors=[{"CPU": 2}] * 3), "cpus=4"),
        (demands(5, requests=[{"CPU": 1, HEAD_RESOURCE: 0.1}]), "head.num_cpus=1"),
        (demands(5, requests=[{"ssd": 1}]), "worker.resources"),
        (demands(5, groups=[[{"CPU": 1}] * 5]), "cpus=3"),
        (demands(5, groups=[[{"CPU": 0.1}] * 3], spread=3), "workers=3"),
        (demands(20, requests=[{"CPU": 1}], free=[{}], actors=[{"CPU": 1}] * 3, starting=[{"CPU": 1}]), "cpus=2"),
        (demands(20, requests=[{"CPU": 1}], free=[{}], actors=[{"CPU": 1}] * 2), "cpus=2"),
        (demands(20, requests=[REPLICA], actors=[REPLICA] * 3), "workers=3"),
    ],
)
def test_a_shortage_names_the_option(events, option):
    assert option in describe_persistent_resource_shortage(events).splitlines()[-1]


@pytest.mark.parametrize(
    "events",
    [
        demands(60, requests=[REPLICA], actors=[REPLICA] * 2),
        demands(60, requests=[{"CPU": 1}], free=[{}], actors=[{"CPU": 1}] * 2, starting=[{"CPU": 1}]),
        demands(2, requests=[{"CPU": 2}]),
        demands(60, requests=[{"CPU": 2}], progresses=True),
        demands(60, requests=[{"CPU": 1}], free=[{}], running=2),
        demands(60, groups=[[{"CPU": 1}]], free=[{}], progresses=True),
        demands(60, requests=[{"CPU": 1}, {"CPU_group_ab": 1}]),
        [*demands(60, requests=[{"CPU": 2}]), Event(61, "demand", "", {})],
    ],
)
def test_a_queue_is_no_shortage(events):
    assert describe_persistent_resource_shortage(events) == ""


def test_a_fault_on_one_actor_needs_to_hit_only_what_it_applies_to():
    engine, store, step = Component("actor", "Engine"), Component("actor", "Store"), Component("task", "step")
    coverage = FaultCoverage()
    coverage.record_components(Counter([engine, store, step]), dict.fromkeys([engine, store, step], 5.0))
    coverage.can_hit = Component.is_actor
    coverage.exclude(store)
    assert (coverage.remaining_targets, coverage.list_hit_and_missed()) == ([engine], ([], ["actor Engine"]))
    with pytest.raises(InconclusiveError, match="actor Engine died for good"), coverage.track_scenario():
        coverage.unnoticed_deaths.add(engine)


def test_a_librarys_actor_that_died_unnoticed_is_neither_missed_nor_advised_max_restarts():
    engine, coverage = Component("actor", "Engine"), FaultCoverage()
    coverage.record_components(Counter([engine]), {engine: 5.0})
    coverage.library_actors.add(engine)
    with pytest.raises(InconclusiveError, match="belongs to a library"), coverage.track_scenario():
        coverage.unnoticed_deaths.add(engine)
    assert coverage.list_hit_and_missed() == (["actor Engine (died unnoticed)"], [])
