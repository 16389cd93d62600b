"""Interrupted operations are completed by repeating them. tests/simulation covers every operation."""

import itertools
import shutil

import pytest

from sage_cluster.nodes.agent import RayNodes
from tests.support.interruptions import COMMANDS, CONFIG, check_every_interruption, kill_at, prepare
from tests.support.simulated_cluster import SimulatedCluster


@pytest.mark.slow
@pytest.mark.no_cover
@pytest.mark.parametrize(
    ("command", "repeater"),
    [
        pytest.param("head move a", "bob", marks=pytest.mark.nightly),
        ("deploy --rollback", "bob"),
        pytest.param("scale remove a", "alice", marks=pytest.mark.nightly),
    ],
)
def test_repeating_a_killed_operation_completes_it(tmp_path, monkeypatch, command, repeater):
    check_every_interruption(tmp_path, monkeypatch, command, repeater)


def test_ctrl_c_leaves_the_operation_listed_until_it_is_repeated(tmp_path, monkeypatch):
    def interrupt(*_, **__):
        raise KeyboardInterrupt

    def listed():
        return [line.rpartition(": ")[2] for line in bob.status_cluster().warnings if "did not end" in line]

    cluster = SimulatedCluster(tmp_path / "cluster", monkeypatch)
    prepare(cluster, "stop")
    alice, bob = cluster.operator("alice"), cluster.operator("bob")
    with monkeypatch.context() as patch:
        patch.setattr(RayNodes, "fetch_node_table", interrupt)
        with pytest.raises(KeyboardInterrupt):
            alice.scale_cluster("add", "c")
    assert bob.workers.stop_workers(names=["a"]).success
    assert listed() == ["sage-cluster scale add c"]
    assert bob.scale_cluster("add", "c").success
    assert listed() == []


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.no_cover
@pytest.mark.parametrize("command", ["reconcile", "restart", "head move a"])
def test_a_colleague_completes_edits_that_their_file_lacks(tmp_path, monkeypatch, command):
    cluster = SimulatedCluster(tmp_path / "cluster", monkeypatch)
    prepare(cluster, command, shares_edits=False)
    before, saved = cluster.state(), shutil.copytree(cluster.directory, tmp_path / "saved", symlinks=True)
    assert COMMANDS[command](cluster.operator("alice")).success
    expected = cluster.state()
    for number in itertools.count(0, 2):
        shutil.rmtree(cluster.directory)
        shutil.copytree(saved, cluster.directory, symlinks=True)
        if not (events := kill_at(cluster, command, number)):
            break
        bob = cluster.operator("bob")
        if cluster.state() != before or "did not end" in " ".join(bob.status_cluster().warnings):
            for _ in range(2):  # the second run shows that the edits were recorded
                assert (COMMANDS[command](bob).message, cluster.state()) == ("", expected), events
    assert number > 20


def test_an_edit_that_is_taken_back_after_an_interruption_is_not_applied(tmp_path, monkeypatch):
    cluster = SimulatedCluster(tmp_path / "cluster", monkeypatch)
    prepare(cluster, "restart", shares_edits=False)
    before = cluster.state()
    assert "after plan_start" in kill_at(cluster, "restart", 20)
    assert cluster.operator("alice", CONFIG).restart_cluster().success
    assert cluster.state() == before


def test_a_refused_restart_completes_no_other_operation(tmp_path, monkeypatch):
    cluster = SimulatedCluster(tmp_path / "cluster", monkeypatch)
    prepare(cluster, "stop")
    assert kill_at(cluster, "scale add c", 14)
    cluster.broken, bob = {"a"}, cluster.operator("bob")
    assert bob.restart_cluster().message.endswith("nothing was stopped")
    assert "sage-cluster scale add c" in " ".join(bob.status_cluster().warnings)
