"""Stop ends this cluster's processes, all of them. That it ends nobody else's is a test of robot/lifecycle.robot."""

from __future__ import annotations

import pytest

from sage_cluster import ClusterManager, NodeState
from sage_cluster.nodes.program import build_command_line, encode_request
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.session.stop import stop
from sage_cluster.ssh.pool import SshPool
from sage_lab import Lab
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.lab, pytest.mark.smoke]

AFTER_ITS_SSHD = (
    "echo begun; while kill -0 $PPID 2>/dev/null; do sleep 0.05; done; "
    '"$@" </tmp/late.request 2>/dev/null; echo ended >/tmp/late'
)


def test_an_agent_that_outlived_its_raylet_is_stopped_too(lab: Lab, cluster_manager: ClusterManager) -> None:
    """One that is slow to notice the raylet's end, as on a busy machine, has nothing in its command line."""
    assert cluster_manager.start_cluster().success
    orphan = (
        "agent=$(pgrep -f ^ray::DashboardAgent) && kill -STOP $agent && kill -KILL $(pgrep -x raylet) && echo $agent"
    )
    agent = lab.run("worker-1", ["sh", "-c", orphan], user="sage").stdout.strip()
    assert agent.isdecimal()
    wait_for(lambda: cluster_manager.status_cluster().node("worker-1").state, NodeState.INCOMPLETE)
    assert cluster_manager.workers.stop_workers(names=["worker-1"]).success
    assert lab.run("worker-1", ["kill", "-0", agent]).returncode != 0


def test_a_child_that_outlived_the_dashboard_is_stopped_too(lab, cluster_manager):
    cluster_manager.config.set("head.dashboard", True)
    cluster_manager.config.set("recovery.enabled", False)
    assert cluster_manager.head.start().success
    orphan = (
        "child=$(pgrep -nf ^ray-dashboard-) && kill -STOP $child && kill -KILL $(ps -o ppid= $child) && echo $child"
    )
    child = lab.run("head", ["sh", "-c", orphan], user="sage").stdout.strip()
    assert child.isdecimal()
    assert cluster_manager.stop_cluster().success
    wait_for(lambda: lab.run("head", ["kill", "-0", child]).returncode != 0)


def test_a_node_that_is_not_reached_is_not_called_stopped(lab: Lab, cluster_manager: ClusterManager) -> None:
    cluster_manager.config.set("ssh.connect_timeout", 3)
    assert cluster_manager.head.start().success
    lab.node("worker-2").power_off()
    try:
        result = cluster_manager.stop_cluster()
    finally:
        lab.node("worker-2").power_on()
    assert [node.name for node in result.failed] == ["worker-2"]
    assert "worker-2: the node does not answer" in result.message
    assert {node.name for node in result.nodes if node.success} == {"worker-1", "head"}


def test_force_stops_at_once_and_logs_are_kept(lab: Lab, cluster_manager: ClusterManager) -> None:
    assert cluster_manager.head.start().success
    session = cluster_manager.head.status().session
    result = cluster_manager.head.stop(force=True)
    assert result.success, result.message
    assert result.nodes[0].details["forced"]
    kept = lab.run("head", ["ls", f"/home/sage/.sage/logs/head/{session}"]).stdout
    assert "gcs_server.out" in kept
    assert "gcs" in cluster_manager.head.log("gcs_server.out", 3).lower()


def test_a_stop_that_comes_to_its_turn_when_its_controller_is_gone_stops_nothing(
    lab: Lab, cluster_manager: ClusterManager
) -> None:
    assert cluster_manager.head.start().success
    session = cluster_manager.head.status().session
    config = cluster_manager.config.load()
    node = get_head_node(config)
    late = build_command_line(node.spec["pythons"], stop, node.spec, "")
    request = encode_request(stop, {**node.spec, "grace": 5})
    with SshPool(lambda: config.ssh) as pool:
        pool.run(node.target, ["sh", "-c", "cat > /tmp/late.request"], timeout=10, stdin=request)
        pool.get_connection(node.target).start_stream(["sh", "-c", AFTER_ITS_SSHD, "late", *late], "begun")
    wait_for(lambda: lab.run("head", ["cat", "/tmp/late"]).stdout, "ended\n", 20)
    assert cluster_manager.head.status().session == session != ""


def test_workers_need_a_head(cluster_manager: ClusterManager) -> None:
    assert cluster_manager.stop_cluster().success
    result = cluster_manager.scale_cluster("add", "worker-1")
    assert not result.success
    assert "the head does not run" in result.message
