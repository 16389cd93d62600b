"""Interrupted operations are completed by repeating them. tests/simulation covers every operation."""

import pytest

from sage_cluster.nodes.agent import RayNodes
from tests.support.interruptions import check_every_interruption, prepare
from tests.support.simulated_cluster import SimulatedCluster


@pytest.mark.no_cover
@pytest.mark.parametrize(
    ("command", "repeater"), [("head move a", "bob"), ("deploy --rollback", "bob"), ("scale remove a", "alice")]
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
        patch.setattr(RayNodes, "ray_view", interrupt)
        with pytest.raises(KeyboardInterrupt):
            alice.scale_cluster("add", "c")
    assert bob.workers.stop_workers(names=["a"]).success
    assert listed() == ["sage-cluster scale add c"]
    assert bob.scale_cluster("add", "c").success
    assert listed() == []
