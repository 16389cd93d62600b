"""A cluster acts only on what it has started, and Ray's own tools reach it, on real nodes."""

import shlex
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from sage_cluster import ClusterManager, ConfigManager
from sage_cluster.errors import OtherClusterError

COUNT_NODES = "import ray; ray.init(); print('nodes', sum(node['Alive'] for node in ray.nodes()))"


@pytest.fixture
def cluster(config_manager):
    with closing(ClusterManager(config_manager)) as cluster:
        yield cluster
        assert cluster.stop_cluster().success


def list_raylets(lab, node):
    return lab.run(node, ["pgrep", "-x", "raylet"]).stdout.split()


def copy_file(cluster, tmp_path, **settings):
    (path := tmp_path / "second/config.yaml").parent.mkdir(exist_ok=True)
    path.write_bytes(cluster.config.path.read_bytes())
    for key, value in settings.items():
        ConfigManager(path).set(key.replace("__", "."), value)
    return closing(ClusterManager(ConfigManager(path)))


def test_a_second_file_is_refused_at_once_or_starts_beside_the_first(lab, cluster, tmp_path):
    assert cluster.start_cluster().success
    raylets = list_raylets(lab, "head")
    ports = {"head__head_port": 6390, "head__dashboard": False, "head__ray_client_server_port": 9001}
    with copy_file(cluster, tmp_path, **ports) as second:
        for operation in (second.start_cluster, second.stop_cluster):
            with pytest.raises(OtherClusterError, match="a temp_dir of their own"):
                operation()
    with copy_file(cluster, tmp_path, head__temp_dir="/tmp/h2", worker__temp_dir="/tmp/w2", **ports) as second:
        assert (result := second.start_cluster()).success, result.message
        assert second.stop_cluster().success
    assert (list_raylets(lab, "head"), cluster.status_cluster().healthy) == (raylets, True)


def test_a_stop_with_an_edited_copy_of_the_file_ends_the_node_or_fails(lab, cluster, tmp_path):
    assert cluster.start_cluster().success
    with copy_file(cluster, tmp_path, head__temp_dir="/tmp/h3", worker__temp_dir="/tmp/w3") as without_record:
        assert "set its temp_dir again" in without_record.head.stop().message
    assert list_raylets(lab, "head")
    (tmp_path / "other").mkdir()
    with copy_file(cluster, tmp_path / "other", head__temp_dir="/tmp/h4") as with_record:  # the workers have it
        assert (result := with_record.head.stop()).success, result.message
    assert not list_raylets(lab, "head")


def test_a_node_leaves_a_shared_directory_to_its_owner(lab, cluster):
    for role in ("head", "worker"):
        cluster.config.set(f"{role}.temp_dir", "/mnt/shared/ray")
    assert "put {name} into temp_dir" in cluster.start_cluster().message
    assert cluster.workers.stop_workers().success
    assert cluster.head.status().state == "running"
    cluster.config.set("worker.temp_dir", "/mnt/shared/{name}")
    assert (result := cluster.start_cluster()).success, result.message
    assert list_raylets(lab, "worker-1")


def test_after_plain_ssh_rays_tools_reach_a_cluster_with_a_token(lab, cluster, tmp_path):
    cluster.config.set("cluster.auth", True)
    cluster.config.set("cluster.auth_token_path", str(tmp_path / "token"))
    assert cluster.start_cluster().success
    for node in ("head", "worker-1"):
        assert "nodes 3" in lab.run(node, [sys.executable, "-c", COUNT_NODES], user="sage", timeout=90).stdout
    ray = str(Path(sys.executable).with_name("ray"))
    assert lab.run("worker-1", [ray, "health-check"], user="sage", timeout=90).returncode == 0
    info = cluster.cluster_info()
    client = [sys.executable, "-c", COUNT_NODES.replace("init()", f"init({info['ray_client']!r})")]
    assert "nodes 3" in subprocess.check_output(["env", *shlex.split(info["client_variables"]), *client], text=True)
    assert (tmp_path / "token").read_text().strip() not in str(info)
    assert cluster.workers.stop_workers().success
    leftovers = ["/home/sage/.ray/auth_token", "/tmp/ray/ray_current_cluster"]
    assert lab.run("worker-1", ["ls", "-d", *leftovers]).stdout == ""
