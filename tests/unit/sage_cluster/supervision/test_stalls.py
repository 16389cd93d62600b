"""A stalled node is reported at once, and is fenced only when Ray would have given it up."""

import subprocess

import pytest

from sage_cluster import ConfigManager
from sage_cluster.config.schema import RecoveryConfig
from sage_cluster.on_node.session.sessions import TEMP_DIR_VARIABLE
from sage_cluster.on_node.watching.conditions import has_tasks_or_actors
from sage_cluster.supervision.hang_limits import HangLimits
from sage_cluster.supervision.health import NodeRecord, RepairAction, assess_health
from tests.unit.sage_cluster.supervision.test_uptime_events import RUNS, Node

HEAD = {"running": ["gcs", "raylet"], "dashboard_wanted": False}
STALLS = [
    ("worker", {"stopped": ["raylet"], "health": "hung"}, 62),
    ("head", {"stopped": ["gcs"]}, 60),
    ("head", {"stopped": ["raylet"], "health": "hung"}, 62),
    ("worker", {"health": "address lost"}, 62),
    ("worker", {"health": "hung"}, 310),
    ("worker", {"health": "files missing", "is_idle": False}, 310),
    ("head", {"health": "files missing", "is_idle": True}, 310),
]


@pytest.fixture
def node(tmp_path, monkeypatch):
    return Node(tmp_path, monkeypatch)


def stall(node, role, symptoms, seconds):
    node.record.role = role
    for pause in (1, 2, 1, seconds - 3):
        node.beat(pause, **HEAD, **symptoms)


@pytest.mark.parametrize(("role", "symptoms", "limit"), STALLS)
def test_a_stall_within_the_limit_is_reported_and_ends_nothing(node, role, symptoms, limit):
    stall(node, role, symptoms, limit - 1)
    assert (node.record.state, node.alert_names) == ("suspect", ["incident"])
    node.beat(**HEAD)
    assert (node.incident.decided, node.alert_names) == ("", ["incident", "recovered"])


@pytest.mark.parametrize(("role", "symptoms", "limit"), STALLS)
def test_a_stall_that_reaches_the_limit_is_fenced_with_one_alert(node, role, symptoms, limit):
    stall(node, role, symptoms, limit)
    assert (node.incident.action, node.alert_names) == ("fence", ["incident"])


def test_an_idle_worker_without_sockets_is_fenced_at_once(node):
    stall(node, "worker", {"health": "files missing", "is_idle": True}, 4)
    assert (node.incident.action, node.incident.cause) == ("fence", "files deleted")


def test_the_alert_of_a_stall_has_its_cause(node):
    stall(node, "worker", {"health": "files missing"}, 4)
    assert [alert["cause"] for alert in node.alerts] == ["files deleted"]


def test_earlier_trouble_does_not_count_towards_the_limit(node):
    node.send({"sshd_refuses": True})
    node.beat(3600)
    stall(node, "worker", {"stopped": ["raylet"]}, 5)
    assert (node.incident.decided, node.alert_names) == ("", ["incident"])


def test_a_worker_is_repaired_only_once_the_gcs_runs_again(node):
    head = node.supervisor._records_by_node["head"] = NodeRecord("head", "head", node.now)
    head.apply_event({"heartbeat": RUNS | HEAD | {"stopped": ["gcs"]}}, node.now)
    node.beat(running=[])
    assert not node.incident.decided
    head.apply_event({"heartbeat": RUNS | HEAD}, node.now)
    node.beat(running=[])
    assert node.incident.action == "start"


@pytest.mark.parametrize(
    ("symptoms", "ray_states", "seconds", "repair"),
    [
        ({"health": "hung"}, {"n": "DEAD"}, 3, RepairAction.FENCE),
        ({"stopped": ["raylet"]}, {"n": "DEAD"}, 3, RepairAction.FENCE),
        ({"session": "earlier"}, {}, 3, RepairAction.FENCE),
        ({}, {}, 61, RepairAction.NONE),
        ({}, {}, 62, RepairAction.FENCE),
    ],
)
def test_a_node_that_ray_has_given_up_is_not_waited_for(symptoms, ray_states, seconds, repair):
    record = NodeRecord("a", "worker", 0, unhealthy_since=1000 - seconds)
    record.apply_event({"heartbeat": RUNS | {"session": "current"} | symptoms}, 1000)
    assert assess_health(record, ray_states, 1000, RecoveryConfig(), HangLimits(62, 60, 62), "current").repair is repair


@pytest.mark.parametrize(
    ("text", "limits"),
    [
        ("", (62, 60, 62)),
        ("recovery: {hung_after: 2}", (2, 2, 10)),
        ("recovery: {keep_workers: true}", (62, 300, 62)),
        ("head: {env: {RAY_health_check_failure_threshold: '10'}}", (127, 60, 127)),
        ("head: {env: {RAY_gcs_rpc_server_reconnect_timeout_s: '5'}}", (62, 5, 62)),
        ("head: {env: {RAY_health_check_period_ms: soon}}", (62, 60, 62)),
        ("""head: {ray_args: ['--system-config={"health_check_timeout_ms": 1000}']}""", (17, 60, 17)),
    ],
)
def test_the_limits_follow_the_settings_of_ray(tmp_path, text, limits):
    (tmp_path / "config.yaml").write_text(f"workers_ssh_hosts: a\n{text}\n")
    assert HangLimits.for_config(ConfigManager(tmp_path / "config.yaml").load()) == HangLimits(*limits)


@pytest.mark.parametrize(("title", "is_busy"), [("ray::Counter", True), ("ray::IDLE", False), ("raylet", False)])
def test_a_node_is_idle_unless_it_has_a_task_or_an_actor(tmp_path, title, is_busy):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    environ = {TEMP_DIR_VARIABLE: str(tmp_path)}
    with subprocess.Popen([title, "-c", "echo; read x"], executable="/bin/sh", env=environ, **pipes) as process:
        process.stdout.readline()
        assert has_tasks_or_actors(str(tmp_path)) is is_busy
