"""What the supervisor makes of a node's heartbeats, its silence and Ray's view."""

from __future__ import annotations

import time
from functools import partial
from typing import Any

import pytest

from sage_cluster.config.schema import RecoveryConfig
from sage_cluster.supervision import health
from sage_cluster.supervision.hang_limits import HangLimits
from sage_cluster.supervision.health import (
    Health,
    NodeEventQueue,
    NodeRecord,
    RepairAction,
    compute_backoff_seconds,
)

SETTINGS = RecoveryConfig(suspect_after=2.5, silent_after=4.0, hung_after=2.0)
NOW = 1000.0
ALIVE = {"abc": "ALIVE"}
assess_health = partial(health.assess_health, limits=HangLimits(raylet=2, gcs=2, address=10))


def beats(*running: str, **more: Any) -> dict[str, Any]:
    return {
        "running": list(running),
        "stopped": [],
        "health": "ok",
        "node_id": "abc",
        "session": "session_x",
        "nodes": None,
        "dashboard_wanted": False,
        **more,
    }


def record(role: str = "worker", last: dict[str, Any] | None = None, **more: Any) -> NodeRecord:
    made = NodeRecord("worker-1", role, monitored_since=NOW - 60, **more)
    if last is not None:
        made.heartbeat, made.last_heartbeat_time = last, more.get("last_heartbeat_time", NOW - 0.5)
        made.start_time_by_symptom = dict.fromkeys([last["health"], *last["stopped"]], made.unhealthy_since or NOW)
    return made


def test_a_node_that_was_only_just_met_is_new_until_it_is_heard_or_late() -> None:
    met = NodeRecord("worker-1", "worker", monitored_since=NOW)
    assert met.is_awaiting_first_heartbeat(NOW + 2.5, SETTINGS)
    assert not met.is_awaiting_first_heartbeat(NOW + 2.6, SETTINGS)
    met.apply_event({"heartbeat": beats("raylet")}, NOW)
    assert not met.is_awaiting_first_heartbeat(NOW, SETTINGS)


def test_a_worker_that_joined_before_rays_answer_knows_it_is_no_incident() -> None:
    met = NodeRecord("worker-1", "worker", monitored_since=NOW - 1)
    met.apply_event({"heartbeat": beats("raylet")}, NOW)
    assert assess_health(met, {"head": "ALIVE"}, NOW, SETTINGS).state is Health.RUNNING
    met.apply_event({"heartbeat": beats("raylet")}, NOW + 2)
    assert assess_health(met, {"head": "ALIVE"}, NOW + 2, SETTINGS).state is Health.SUSPECT


@pytest.mark.parametrize(
    ("node", "ray", "state", "repair"),
    [
        (record(last=beats("raylet")), ALIVE, Health.RUNNING, RepairAction.NONE),
        (record(last=beats("raylet")), None, Health.RUNNING, RepairAction.NONE),
        (record(last=beats()), ALIVE, Health.LOST, RepairAction.START),
        (record("head", beats("raylet", "gcs")), ALIVE, Health.RUNNING, RepairAction.NONE),
        (record("head", beats("raylet")), ALIVE, Health.LOST, RepairAction.START),
        (record("head", beats("gcs")), ALIVE, Health.LOST, RepairAction.START),
        (record("head", beats("raylet", "gcs", dashboard_wanted=True)), ALIVE, Health.SUSPECT, RepairAction.DASHBOARD),
        (record(last=beats("raylet", stopped=["raylet"])), ALIVE, Health.SUSPECT, RepairAction.NONE),
        (
            record(last=beats("raylet", stopped=["raylet"]), unhealthy_since=NOW - 1),
            ALIVE,
            Health.SUSPECT,
            RepairAction.NONE,
        ),
        (
            record(last=beats("raylet", stopped=["raylet"]), unhealthy_since=NOW - 3),
            ALIVE,
            Health.LOST,
            RepairAction.FENCE,
        ),
        (
            record(last=beats("raylet", health="hung"), unhealthy_since=NOW - 9),
            ALIVE,
            Health.SUSPECT,
            RepairAction.NONE,
        ),
        (record(last=beats("raylet", health="hung"), unhealthy_since=NOW - 11), ALIVE, Health.LOST, RepairAction.FENCE),
        (record(last=beats("raylet")), {"abc": "DEAD"}, Health.SUSPECT, RepairAction.NONE),
        (record(last=beats("raylet"), unhealthy_since=NOW - 3), {"abc": "DEAD"}, Health.LOST, RepairAction.FENCE),
        (record(last=beats("raylet"), unhealthy_since=NOW - 3), {"other": "ALIVE"}, Health.LOST, RepairAction.FENCE),
        (record(last=beats("raylet"), sshd_refuses=True), ALIVE, Health.SUSPECT, RepairAction.NONE),
        (record(last=beats("raylet"), last_heartbeat_time=NOW - 3), ALIVE, Health.SUSPECT, RepairAction.NONE),
        (record(last=beats("raylet"), last_heartbeat_time=NOW - 5), ALIVE, Health.LOST, RepairAction.NONE),
        (
            record(last=beats("raylet"), last_heartbeat_time=NOW - 5, sshd_refuses=True),
            ALIVE,
            Health.SUSPECT,
            RepairAction.NONE,
        ),
        (
            record(last=beats("raylet"), last_heartbeat_time=NOW - 5, sshd_refuses=True),
            {"abc": "DEAD"},
            Health.LOST,
            RepairAction.NONE,
        ),
        (record(), ALIVE, Health.LOST, RepairAction.NONE),
    ],
)
def test_the_signals_are_fused(
    node: NodeRecord, ray: dict[str, str] | None, state: Health, repair: RepairAction
) -> None:
    verdict = assess_health(node, ray, NOW, SETTINGS)
    assert (verdict.state, verdict.repair) == (state, repair)
    assert bool(verdict.reason) is (state is not Health.RUNNING)


def test_silence_says_how_long_and_why() -> None:
    node = record(
        last=beats("raylet"), last_heartbeat_time=NOW - 3, contact_error="worker-1: the node does not answer\n  -> look"
    )
    assert (
        assess_health(node, ALIVE, NOW, SETTINGS).reason
        == "no heartbeat for 3.0 s (worker-1: the node does not answer)"
    )


def test_a_node_just_repaired_keeps_its_state_until_it_is_heard_or_silent_for_too_long() -> None:
    node = NodeRecord("worker-1", "worker", monitored_since=NOW - 1, state=Health.RECOVERING, reason="a repair")
    assert assess_health(node, ALIVE, NOW, SETTINGS).state is Health.RECOVERING
    assert assess_health(node, ALIVE, NOW + 5, SETTINGS).state is Health.LOST


def test_a_node_that_ray_does_not_know_yet_has_a_moment_to_join() -> None:
    node = record(last=beats("raylet"), state=Health.RECOVERING, reason="a repair")
    node.monitored_since = NOW - 1
    assert assess_health(node, {}, NOW, SETTINGS).state is Health.RECOVERING
    assert assess_health(node, {}, NOW + 1.5, SETTINGS).state is Health.SUSPECT


def test_the_end_of_a_process_counts_at_once() -> None:
    node = record(last=beats("raylet"))
    node.apply_event({"ended": "raylet", "pid": 7}, NOW)
    assert assess_health(node, ALIVE, NOW, SETTINGS).repair is RepairAction.START


def test_the_end_of_a_process_is_passed_on_at_once() -> None:
    """The supervisor judges when `wait_and_apply_events` returns."""
    signals, node = NodeEventQueue(), record(last=beats("raylet"))

    def seconds() -> float:
        signals.put(node, {"ended": "raylet", "pid": 7})
        began = time.monotonic()
        assert signals.wait_and_apply_events({node.name: node}, 5.0) == {node.name}
        return time.monotonic() - began

    assert min(seconds() for _ in range(5)) < 0.5  # a busy machine may be late, but not each time


def test_a_beat_clears_what_went_wrong_with_the_connection() -> None:
    node = record(contact_error="broken")
    node.apply_event({"heartbeat": beats("raylet")}, NOW)
    assert (node.contact_error, node.last_heartbeat_time) == ("", NOW)


@pytest.mark.parametrize(
    ("last", "ray"),
    [(beats("raylet"), {}), (beats("raylet"), {"abc": "DEAD"}), (beats("raylet", health="hung"), ALIVE)],
)
def test_a_kept_worker_may_look_for_its_head_for_a_while(last: dict[str, Any], ray: dict[str, str]) -> None:
    node = record(last=last, state=Health.RUNNING, unhealthy_since=NOW - 20, rejoin_deadline=NOW + 1)
    waiting = assess_health(node, ray, NOW, SETTINGS)
    assert (waiting.state, waiting.repair) == (Health.SUSPECT, RepairAction.NONE)
    assert waiting.reason.endswith("it is looking for its head")
    node.last_heartbeat_time = NOW + 1.5
    assert assess_health(node, ray, NOW + 1.5, SETTINGS).repair is RepairAction.FENCE


@pytest.mark.parametrize("last", [beats(), beats("raylet", stopped=["raylet"])])
def test_a_kept_worker_that_cannot_find_its_head_any_more_is_repaired(last: dict[str, Any]) -> None:
    node = record(last=last, unhealthy_since=NOW - 20, rejoin_deadline=NOW + 1)
    assert assess_health(node, {}, NOW, SETTINGS).state is Health.LOST


def test_a_node_that_a_person_started_again_is_not_judged_by_the_trouble_before() -> None:
    """It had been in trouble for minutes: without a new beginning, Ray's late view alone would fence it at once."""
    node = record(
        last=beats(),
        state=Health.QUARANTINED,
        unhealthy_since=NOW - 60,
        attempts=2,
        repair_history=["start: started"],
    )
    node.reset_repair_history(NOW)
    node.state = Health.SUSPECT
    node.apply_event({"heartbeat": beats("raylet", node_id="new")}, NOW + 0.1)
    assert assess_health(node, ALIVE, NOW + 0.2, SETTINGS).repair is RepairAction.NONE
    assert assess_health(node, {"new": "ALIVE"}, NOW + 0.3, SETTINGS).state is Health.RUNNING
    assert (node.attempts, node.repair_history) == (0, [])


def test_the_end_of_a_process_is_noticed_right_after_a_persons_start_of_what_ran() -> None:
    node = record("head", beats("raylet", "gcs"), state=Health.RUNNING)
    node.reset_repair_history(NOW)
    node.apply_event({"ended": "gcs"}, NOW + 0.1)
    assert assess_health(node, ALIVE, NOW + 0.1, SETTINGS).reason == "its GCS ended"
    node.reset_repair_history(NOW + 0.2)
    assert node.heartbeat is None


def test_the_back_off_doubles_up_to_its_limit_and_is_never_the_same() -> None:
    settings = RecoveryConfig(backoff=2.0, backoff_limit=10.0)
    for attempt, middle in ((1, 2.0), (2, 4.0), (3, 8.0), (4, 10.0), (9, 10.0)):
        delays = {compute_backoff_seconds(attempt, settings) for _ in range(50)}
        assert 0.5 * middle <= min(delays) < max(delays) <= 1.5 * middle


def test_an_oom_kill_is_named_until_the_raylet_runs_again():
    node = record(last=beats("raylet"))
    node.apply_event({"ended": "raylet", "pid": 7, "after_oom_kill": True}, NOW)
    node.apply_event({"heartbeat": beats()}, NOW)
    assert "OOM" in assess_health(node, ALIVE, NOW, SETTINGS).reason
    node.apply_event({"heartbeat": beats("raylet")}, NOW)
    node.apply_event({"ended": "raylet", "pid": 8}, NOW)
    assert "OOM" not in assess_health(node, ALIVE, NOW, SETTINGS).reason
