"""A cluster on reinstalled machines takes nothing from copies of the previous cluster's record."""

import shutil

import pytest

from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import EntryCache
from sage_cluster.errors import ConnectTimeoutError
from tests.support.cluster_command import call
from tests.support.simulated_cluster import SimulatedCluster

CONFIG = "head: {host: head}\nworkers_ssh_hosts: a,b\nrecovery: {enabled: false}\n"
WITH_JOB = CONFIG + "work: {jobs: {ingest: sleep 9}}\n"


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    return SimulatedCluster(tmp_path / "cluster", monkeypatch)


def run(operator, *commands):
    for command in commands:
        result = call("--config", operator.config.path, *command.split())
        assert result.exit_code == 0, result.output
    return result.output


def reinstall(cluster, *names):
    for name in names:
        if name in cluster.running():
            cluster.crash(name)
        shutil.rmtree(cluster.directory / "homes" / name)


def jobs(cluster, head="head"):
    return set(cluster.state()["work"].get(head, {}).get("jobs", ()))


@pytest.mark.parametrize("has_epoch", [True, False], ids=["this release", "an earlier release"])
@pytest.mark.parametrize("first_command", ["status", "start"])
def test_old_work_members_and_pause_do_not_return(cluster, monkeypatch, has_epoch, first_command):
    bob = cluster.operator("bob", CONFIG)
    with monkeypatch.context() as patch:
        if not has_epoch:
            patch.setattr(EntryCache, "ensure_epoch", lambda *_: None)
        run(cluster.operator("alice", WITH_JOB), "start", "scale add c")
        run(bob, "pause")
    reinstall(cluster, "head", "a", "b", "c")
    carol = cluster.operator("carol", CONFIG)
    run(carol, "start")
    assert "predates" not in run(bob, first_command)
    for operator in (bob, carol):
        run(operator, "restart")
        assert (cluster.running(), jobs(cluster)) == ({"head", "a", "b"}, set())
        assert "paused" not in run(operator, "status")


def test_nodes_that_ran_only_in_the_old_cluster_are_not_repaired(cluster):
    bob = cluster.operator("bob", CONFIG)
    run(bob, "start")
    reinstall(cluster, "head", "a", "b")
    run(cluster.operator("carol", CONFIG), "head start")
    run(bob, "resume")
    assert ClusterContext.of(bob.config).membership.wanted() == {"head"}


def test_a_copy_restores_the_cluster_if_no_new_one_was_started(cluster):
    bob = cluster.operator("bob", CONFIG)
    run(cluster.operator("alice", WITH_JOB), "start")
    run(bob, "start")
    reinstall(cluster, "head", "a", "b")
    assert "predates" in run(bob, "restart")
    assert jobs(cluster) == {"ingest"}


def test_the_record_of_an_unreachable_witness_is_not_discarded(cluster):
    bob = cluster.operator("bob", CONFIG)
    run(cluster.operator("alice", WITH_JOB), "start")
    reinstall(cluster, "head", "a")
    cluster.away["b"] = ConnectTimeoutError
    run(bob, "head start")
    del cluster.away["b"]
    run(bob, "restart")
    assert jobs(cluster) == {"ingest"}


@pytest.mark.parametrize("order", [1, -1], ids=["newer", "older"])
def test_a_head_move_ignores_the_cluster_that_the_new_head_had(cluster, order):
    alice, bob = cluster.operator("alice", WITH_JOB), cluster.operator("bob", CONFIG)
    carol = cluster.operator("carol", "head: {host: new}\nrecovery: {enabled: false}\nwork: {jobs: {trial: sleep 9}}")
    for operator in (alice, carol)[::order]:
        run(operator, "start")
    run(carol, "stop")
    run(bob, "head move new")
    run(alice, "head move new", "restart")
    assert (cluster.running(), jobs(cluster, "new")) == ({"new", "a", "b"}, {"ingest"})
