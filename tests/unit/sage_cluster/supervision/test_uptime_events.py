"""The supervisor's events for causes, damage, disks and flapping, from a node's messages to incidents and alerts."""

import time
from types import SimpleNamespace

import pytest

from sage_cluster import ConfigManager
from sage_cluster.context import ClusterContext
from sage_cluster.supervision.alerts import AlertDispatcher
from sage_cluster.supervision.health import NodeRecord
from sage_cluster.supervision.incidents import find_last_incidents
from sage_cluster.supervision.supervisor import Supervisor

RUNS = {"running": ["raylet"], "stopped": [], "health": "ok", "node_id": "n", "nodes": None, "damaged_parts": []}


class Node:
    """A supervised worker whose clock the test moves. Repairs are decided, but change nothing."""

    def __init__(self, tmp_path, monkeypatch):
        (tmp_path / "config.yaml").write_text("workers_ssh_hosts: a\nrecovery: {attempts: 2}\n")
        self.context = ClusterContext.of(ConfigManager(tmp_path / "config.yaml"))
        self.context.membership.mark_wanted(["a"])
        self.now, self.requests, self.alerts = 1000.0, [], []
        monkeypatch.setattr(time, "monotonic", lambda: self.now)
        self.supervisor = Supervisor(self.context, lambda _: None)
        self.leadership = self.supervisor._components._leadership
        self.leadership.is_leader, self.leadership.refresh_lease = True, lambda: None
        self.record = self.supervisor._records_by_node["a"] = NodeRecord("a", "worker", self.now)
        self.supervisor._watchers["a"] = SimpleNamespace(queue_request=self.requests.append)
        self.supervisor._executor = SimpleNamespace(submit=lambda *_: SimpleNamespace(done=lambda: False))
        self.supervisor._detect_suspension = lambda: None
        self.dispatcher = AlertDispatcher(self.context, self.leadership, [self.alerts.append])
        self.context.journal.observers.append(self.dispatcher._handle_event)
        self.beat()

    def send(self, event, seconds=1.0):
        self.now += seconds
        self.record.apply_event(event, self.now)
        self.supervisor._assess_nodes([self.record], self.context.config.load().recovery)
        self.dispatcher._send_pending_incident_alerts()

    def beat(self, seconds=1.0, **changes):
        self.send({"heartbeat": RUNS | changes}, seconds)

    def fall_silent(self):
        self.send({}, 10)

    def diagnose(self, cause):
        self.send({"diagnosis": {"node_id": "n", "cause": cause, "detail": "", "log": "raylet.out"}}, 0.01)

    def recover(self):
        self.supervisor._running_repairs.clear()
        self.beat()

    @property
    def incident(self):
        return find_last_incidents(self.context.journal.last())["a"]

    @property
    def alert_names(self):
        return [alert["event"] for alert in self.alerts]


@pytest.fixture
def node(tmp_path, monkeypatch):
    return Node(tmp_path, monkeypatch)


def test_an_ended_dashboard_raises_an_alert_and_does_not_hide_a_later_cause(node):
    node.record.role = "head"
    head = {"running": ["gcs", "raylet"], "dashboard_wanted": True}
    node.beat(**head)
    node.beat(**head)
    assert node.incident.evidence == "sage-cluster logs a --log dashboard.log"
    node.beat(**head | {"running": ["gcs", "raylet", "dashboard"]}, has_dashboard_answered=False)
    assert node.alert_names == ["damaged"]
    node.supervisor._publish_states()
    node.beat(**head | {"running": ["gcs", "raylet", "dashboard"]}, has_dashboard_answered=True)
    assert node.supervisor._has_unpublished_changes  # or `status` would go on calling the head suspect
    assert [(alert["event"], alert["part"]) for alert in node.alerts] == [
        ("damaged", "dashboard"),
        ("restored", "dashboard"),
    ]
    node.beat(**head)
    node.send({"ended": "gcs"})
    node.diagnose("out of memory")
    assert (node.alerts[-1]["event"], node.alerts[-1]["cause"]) == ("incident", "out of memory")


def test_the_repair_is_decided_before_the_cause_is_known_and_the_alert_has_it(node):
    node.send({"ended": "raylet"})
    assert (bool(node.incident.decided), node.alerts) == (True, [])
    node.diagnose("agent died")
    node.diagnose("unknown")  # an exit that the repair caused
    evidence = "sage-cluster logs a --previous --log raylet.out"
    assert (node.incident.cause, node.incident.evidence) == ("agent died", evidence)
    assert [(alert["cause"], alert["evidence"]) for alert in node.alerts] == [("agent died", evidence)]
    node.recover()
    node.send({"ended": "raylet"})
    node.beat(2, running=[])
    assert (node.incident.cause, node.alerts[-1]["event"], node.alerts[-1]["cause"]) == (
        "unknown",
        "incident",
        "unknown",
    )


def test_the_alert_of_a_quarantine_has_the_cause_of_the_last_crash(node):
    node.record.attempts = 2
    node.send({"ended": "raylet"})
    node.diagnose("ray error")
    assert (node.alert_names, node.alerts[-1]["cause"]) == (["incident", "quarantined"], "ray error")


@pytest.mark.parametrize("is_orderly", [False, True])
def test_a_reboot_is_named_once_the_node_is_back(node, is_orderly):
    if is_orderly:
        node.send({"ended": "raylet"})
        node.diagnose("terminated")
    node.fall_silent()
    node.beat(running=[])
    node.diagnose("reboot")
    node.recover()
    assert node.incident.cause == node.alerts[-1]["cause"] == "reboot"


@pytest.mark.parametrize("has_heartbeat_between", [True, False])
def test_an_operators_restart_is_not_the_cause_of_a_later_incident(node, has_heartbeat_between):
    node.diagnose("terminated")
    if has_heartbeat_between:
        node.beat()
    else:
        node.record.reset_repair_history(node.now)
    node.send({"ended": "raylet"})
    assert node.incident.cause == "unknown"


def test_a_lost_address_is_fenced_unless_it_returns_and_the_fence_is_not_its_cause(node):
    node.fall_silent()
    node.beat(health="address lost")
    node.beat()
    assert not node.incident.decided
    for _ in range(12):
        node.beat(6, health="address lost")
    node.diagnose("ray error")
    assert (node.incident.action, node.incident.cause) == ("fence", "address changed")


def test_a_flapping_node_is_one_open_incident_until_it_is_stable(node):
    for _ in range(10):
        node.fall_silent()
        node.beat()
    assert node.alert_names == ["incident", "recovered"] * 3 + ["incident"]
    assert (node.incident.swings, node.incident.over) == (9, "")
    node.beat(61)
    assert (node.alert_names[7:], bool(node.incident.over)) == (["recovered"], True)


def test_a_crash_of_a_flapping_node_has_its_own_times(node):
    for _ in range(5):
        node.fall_silent()
        node.beat()
    node.send({"ended": "raylet"})
    node.recover()
    assert (node.incident.swings, node.incident.reason, node.incident.seconds) == (0, "its raylet ended", 1.0)


def test_a_damaged_part_is_reported_once_and_restarted_alone_within_the_limit(node):
    for _ in range(5):
        node.beat(20, damaged_parts=["log_monitor"])
    node.beat(damaged_parts=None)  # a new watch, which has not checked yet
    assert (node.requests, node.alert_names) == (["restart log_monitor"] * 2, ["damaged"])
    assert (node.record.operator_view["state"], node.supervisor._running_repairs) == ("suspect", [])
    node.beat()
    assert (node.record.operator_view["state"], node.alert_names) == ("running", ["damaged", "restored"])


def test_a_paused_supervisor_reports_damage_and_restarts_nothing(node):
    node.leadership.is_paused = True
    node.beat(damaged_parts=["jobs_api"])
    assert (node.requests, node.alerts[0]["part"]) == ([], "jobs_api")


def test_a_filling_disk_raises_one_event(node):
    for percent in (89, 90, 88, 97):
        node.beat(disks={"/tmp/ray": percent})
    assert (node.alert_names, "97 %" in node.record.operator_view["reason"]) == (["disk_filling"], True)
    node.beat(disks={"/tmp/ray": 84})
    assert (node.alert_names[1:], node.record.operator_view["reason"]) == (["disk_relieved"], "")
