"""A controller with a full disk stops no node that it could not start again, but still stops the cluster."""

import errno
import os

import pytest

from sage_cli import atomic_file
from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.coordination.membership import Membership
from tests.support.played_nodes import play_nodes


@pytest.fixture
def nodes(monkeypatch):
    return play_nodes(monkeypatch)


@pytest.fixture
def cluster(tmp_path, nodes):
    path = tmp_path / "config.yaml"
    path.write_text("head: {host: head}\nworkers_ssh_hosts: a,b\nrecovery: {enabled: false}\n")
    cluster = ClusterManager(ConfigManager(path))
    assert cluster.start_cluster().success
    nodes.did.clear()
    return cluster


def fill_disk(monkeypatch):
    class FullDiskOs:
        def __getattr__(self, name):
            return getattr(os, name)

        def fdopen(self, descriptor, _mode):
            os.close(descriptor)
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(atomic_file, "os", FullDiskOs())


@pytest.mark.parametrize(
    "operate",
    [
        pytest.param(lambda cluster: cluster.restart_cluster(), id="restart"),
        pytest.param(lambda cluster: cluster.restart_cluster(check=False), id="unchecked restart"),
        pytest.param(lambda cluster: cluster.restart_cluster(rolling=True, check=False), id="roll"),
        pytest.param(lambda cluster: cluster.head.restart(), id="head restart"),
        pytest.param(lambda cluster: cluster.workers.restart_workers(check=False), id="worker restart"),
        pytest.param(lambda cluster: cluster.move_head("a:22"), id="head move"),
    ],
)
def test_nothing_is_stopped_that_could_not_start_again(cluster, nodes, monkeypatch, operate):
    fill_disk(monkeypatch)
    result = operate(cluster)
    assert (result.success, nodes.did) == (False, [])
    assert "No space left on device" in result.message
    assert "nothing was stopped" in result.message


def test_a_stop_works_on_a_full_disk(cluster, nodes, monkeypatch):
    fill_disk(monkeypatch)
    assert cluster.stop_cluster().success
    assert sorted(nodes.did) == ["stop a", "stop b", "stop head"]


def test_a_restart_with_room_leaves_no_trial_file(cluster, tmp_path):
    assert cluster.restart_cluster().success
    assert not list(tmp_path.glob(".*trial*"))


@pytest.mark.parametrize(
    ("name", "stop"),
    [
        ("a", lambda cluster: cluster.workers.stop_workers(names=["a"])),
        ("head", lambda cluster: cluster.head.stop()),
    ],
)
def test_one_node_stops_on_a_full_disk_and_the_others_stay_supervised(cluster, nodes, monkeypatch, name, stop):
    fill_disk(monkeypatch)
    assert stop(cluster).success
    assert nodes.did == [f"stop {name}"]
    assert Membership(cluster.config.path).read_wanted_nodes() == {"head", "a", "b"} - {name}
