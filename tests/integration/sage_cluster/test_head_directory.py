"""Before Ray 2.55 every node uses the head's directory, whatever its own `temp_dir` is."""

from __future__ import annotations

import pytest

from tests.releases.checkout import Checkout, is_in_history
from tests.releases.record import forget_record

pytestmark = pytest.mark.lab

SESSIONS = ["sh", "-c", "find /tmp/ray_* -name 'session_*'"]
ADD_USER = "useradd -m -p '*' guest && cp -r ~sage/.ssh ~guest/ && chown -R guest ~guest/.ssh"
RELEASE = "91d74fc"
"""This release did not link the workers' sessions."""


@pytest.fixture
def on_ray(lab, cluster_manager):
    """Configures a release of Ray and these workers, with the default directories; returns the stopped cluster."""
    assert cluster_manager.stop_cluster().success
    config = cluster_manager.config

    def configure(release, workers):
        programs = f"{lab.offer_ray(release)}/bin"
        for section in ("head", "remote"):
            config.set(f"{section}.ray_command", f"{programs}/ray")
            config.set(f"{section}.python_path", f"{programs}/python")
        for section in ("head", "worker"):
            config.unset(f"{section}.temp_dir")
        config.set("head.dashboard", False)
        config.set("ssh.workers", workers)
        return cluster_manager

    yield configure
    assert cluster_manager.stop_cluster().success
    lab.run("worker-2", ["userdel", "--force", "--remove", "guest"])
    for node in ("head", "worker-1", "worker-2"):
        lab.run(node, ["sh", "-c", "rm -rf /tmp/ray_*"])


def raylets(result):
    assert result.success, result.message
    return {node.name: node.details["node_id"] for node in result.nodes}


def assert_a_stop_leaves_only_logs(lab, cluster, workers):
    assert cluster.stop_cluster().success
    assert [lab.run(node, SESSIONS).stdout for node in ("head", "worker-1", "worker-2")] == ["", "", ""]
    assert all(cluster.workers.log(name, "raylet.out") for name in workers)


@pytest.mark.parametrize("release", ["2.49.2", "2.54.1"])
def test_nodes_on_one_machine_are_managed_one_by_one(lab, on_ray, release):
    workers = [{"host": "head", "name": "beside"}, {"host": "worker-1"}, {"host": "worker-1", "name": "second"}]
    cluster = on_ray(release, workers)
    first = raylets(cluster.start_cluster())
    assert len(set(first.values())) == 4
    assert cluster.workers.stop_workers(names=["beside", "second"]).success
    again = raylets(cluster.start_cluster())
    assert {name for name in first if again[name] != first[name]} == {"beside", "second"}
    assert again["second"] in cluster.workers.log("second", "raylet.out", 1000)
    assert_a_stop_leaves_only_logs(lab, cluster, ["beside", "worker-1", "second"])


def test_workers_that_an_earlier_release_started_keep_running_also_as_another_user(lab, on_ray, tmp_path):
    if not is_in_history(RELEASE):
        pytest.skip(f"the commit {RELEASE} is not in this clone: git fetch --unshallow")
    assert lab.run("worker-2", ["sh", "-c", ADD_USER]).returncode == 0
    cluster = on_ray("2.49.2", [{"host": "worker-1"}, {"host": "worker-2", "user": "guest"}])
    forget_record(lab, cluster.config)  # the workers of the test before would count as a colleague's
    release = Checkout(RELEASE, tmp_path / "release")
    release.run(*release.command("sage-cluster"), "--config", cluster.config.path, "start")
    before = {node.name: node.node_id for node in cluster.status_cluster().nodes}
    assert before["worker-2"] in cluster.workers.log("worker-2", "raylet.out", 1000)
    assert raylets(cluster.start_cluster()) == before
    assert cluster.workers.stop_workers(names=["worker-2"]).success
    assert raylets(cluster.start_cluster())["worker-2"] != before["worker-2"]
    assert_a_stop_leaves_only_logs(lab, cluster, ["worker-1", "worker-2"])
