"""An edited temp_dir or port takes effect at a node's next start, on simulated nodes."""

import pytest

from sage_cluster.errors import ConnectTimeoutError
from tests.support.shop import repair
from tests.support.simulated_cluster import SimulatedCluster

FILE = "head: {host: h, temp_dir: /old/h}\nworker: {temp_dir: /old/w}\nworkers_ssh_hosts: a, b\n"
OLD = {"h": ("/old/h", "h:6379"), "a": ("/old/w", "h:6379"), "b": ("/old/w", "h:6379")}
NEW = {"h": ("/new/h", "h:6380"), "a": ("/new/w", "h:6380"), "b": ("/new/w", "h:6380")}


@pytest.fixture
def nodes(tmp_path, monkeypatch):
    return SimulatedCluster(tmp_path / "nodes", monkeypatch)


@pytest.fixture
def alice(nodes):
    alice = nodes.operator("alice", FILE)
    assert alice.start_cluster().success
    for key, value in {"head.temp_dir": "/new/h", "worker.temp_dir": "/new/w", "head.head_port": 6380}.items():
        alice.config.set(key, value)
    return alice


def places(nodes):
    return {name: (ray["temp_dir"], ray["gcs_address"]) for name, ray in nodes.raylets().items()}


def test_a_start_and_a_repair_keep_the_places_and_the_status_announces_the_change(nodes, alice):
    assert alice.start_cluster().success
    nodes.crash("a")
    assert not repair(alice, "a")
    assert places(nodes) == OLD
    assert any("applies to h, a, b at the next" in warning for warning in alice.status_cluster().warnings)


def test_a_stop_leaves_no_ray(nodes, alice):
    assert alice.stop_cluster().success
    assert places(nodes) == {}


def test_a_restart_applies_the_edit_and_a_colleague_follows(nodes, alice):
    bob = nodes.operator("bob", FILE)
    bob.status_cluster()
    assert alice.restart_cluster().success
    assert places(nodes) == NEW
    assert bob.stop_cluster().success
    assert places(nodes) == {}


def test_a_roll_moves_the_workers_and_they_join_the_running_head(nodes, alice):
    assert alice.restart_cluster(rolling=True).success
    assert places(nodes) == {"h": OLD["h"], "a": ("/new/w", "h:6379"), "b": ("/new/w", "h:6379")}


def test_an_operators_start_moves_a_node_that_has_ended(nodes, alice):
    nodes.crash("a")
    assert alice.start_cluster().success
    assert places(nodes) == {**OLD, "a": ("/new/w", "h:6379")}


def test_a_node_that_missed_a_stop_is_still_found(nodes, alice):
    nodes.away["a"] = ConnectTimeoutError
    assert not alice.stop_cluster().success
    nodes.away.clear()
    assert alice.stop_cluster().success
    assert places(nodes) == {}
