"""Cluster files of others: Ray's launcher and SkyPilot are imported, those of SAGE are read as they are."""

from __future__ import annotations

from pathlib import Path

import pytest
import yaml

from sage_cluster.config_manager import ConfigManager
from sage_cluster.errors import ConfigError
from tests.support.cluster_command import call

RAY = """
cluster_name: default
provider: {type: local, head_ip: 10.0.0.1, worker_ips: [10.0.0.2, 10.0.0.3]}
auth: {ssh_user: ubuntu, ssh_private_key: ~/.ssh/id_rsa}
max_workers: 2
file_mounts: {}
setup_commands: [pip install -U ray]
head_start_ray_commands:
  - ray stop
  - conda activate sage && ulimit -c unlimited && export A=1; ray start --head --port=6380 --num-cpus 4
    --autoscaling-config=~/ray_bootstrap_config.yaml --dashboard-host=0.0.0.0 --metrics-export-port=9001
    --include-dashboard=False --node-name=first
worker_start_ray_commands:
  - ray stop
  - "ray start --address=$RAY_HEAD_IP:6379 --resources='{\\"x\\": 1}'"
"""
POOLS = """
one: {hosts: [1.2.3.4, alias]}
two:
  user: u
  identity_file: ~/.ssh/x
  password: secret
  hosts:
  - h0
  - {ip: 192.168.1.1, user: v, password: y}
"""
SAGE = """
head: {host: "node-1", dashboard_host: 127.0.0.1, conda_env: sage, python_path: "", ray_command: "", num_gpus: 0}
worker: {bind_host: localhost, num_cpus: 8, num_gpus: 0}
ssh: {user: sage, key_path: "", workers: [{host: node-2, port: "22"}, {host: node-3}]}
remote: {sage_home: /home/sage, python_path: "", ray_command: "", conda_env: sage}
jobmanager: {host: "0.0.0.0", port: 19001}
workers_ssh_hosts: ""
"""


def imported(tmp_path: Path, text: str, pool: str = "") -> tuple[dict[str, object], str]:
    """What the configuration says, and its comments."""
    (tmp_path / "theirs.yaml").write_text(text)
    path = ConfigManager(tmp_path / "ours.yaml").import_config(tmp_path / "theirs.yaml", pool=pool)
    converted = path.read_text()
    return yaml.safe_load(converted), "".join(line for line in converted.splitlines(True) if line.startswith("#"))


def test_a_file_of_ray_up(tmp_path: Path) -> None:
    config, comments = imported(tmp_path, RAY)
    assert config == {
        "cluster": {"log_max_size": "1 GB", "log_max_days": 30},
        "format_version": 4,
        "head": {
            "host": "10.0.0.1",
            "conda_env": "sage",
            "setup_commands": ["ulimit -c unlimited", "export A=1"],
            "head_port": 6380,
            "num_cpus": 4,
            "dashboard_host": "0.0.0.0",
            "dashboard": False,
            "ray_args": ["--metrics-export-port=9001"],
        },
        "worker": {"resources": {"x": 1}},
        "ssh": {"user": "ubuntu", "key_path": "~/.ssh/id_rsa"},
        "workers_ssh_hosts": ["10.0.0.2", "10.0.0.3"],
    }
    for left_out in ("setup_commands: what they install", "max_workers: ", "ray stop: ", "--node-name=first: "):
        assert f"# {left_out}" in comments
    assert "file_mounts" not in comments, "it said nothing"


def test_a_pool_of_skypilot(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="has the pools one, two, but a cluster is imported from one pool"):
        imported(tmp_path, POOLS)
    config, comments = imported(tmp_path, POOLS, "two")
    assert config == {
        "cluster": {"log_max_size": "1 GB", "log_max_days": 30},
        "format_version": 4,
        "head": {"host": "h0"},
        "ssh": {"user": "u", "key_path": "~/.ssh/x"},
        "workers_ssh_hosts": [{"host": "192.168.1.1", "user": "v"}],
    }
    assert "# password: log in with a key" in comments
    assert "secret" not in comments


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("provider: {type: aws, region: x}\n", "names no machines (provider.type is aws, without head_ip)"),
        ("pool: {hosts: []}\n", "names no hosts"),
        ("head: {host: a}\n", "is not a cluster file of Ray or SkyPilot"),
        ('provider: {head_ip: a}\nhead_start_ray_commands: ["ray start \'x"]\n', "expected a command"),
        ("provider: {head_ip: a}\nhead_start_ray_commands: ['ray start --resources={x]}']\n", "expected a command"),
    ],
)
def test_a_file_that_says_too_little_is_refused(tmp_path: Path, text: str, expected: str) -> None:
    with pytest.raises(ConfigError) as caught:
        imported(tmp_path, text)
    assert expected in str(caught.value)
    assert not (tmp_path / "ours.yaml").exists()


@pytest.mark.parametrize("text", [RAY, POOLS])
def test_it_is_never_taken_for_a_configuration_without_workers(tmp_path: Path, text: str) -> None:
    (tmp_path / "theirs.yaml").write_text(text)
    done = call("--config", tmp_path / "theirs.yaml", "config", "check")
    assert done.exit_code == 1
    assert "is a cluster file of" in done.output
    assert f"config import {tmp_path}/theirs.yaml" in done.output.replace("\n", "")


def test_the_template_of_sage_is_read_as_it_is(tmp_path: Path) -> None:
    """An empty text means that nothing is said, and the empty one of two lists does not count."""
    (tmp_path / "cluster.yaml").write_text(SAGE)
    output = call("--config", tmp_path / "cluster.yaml", "config", "check").output
    assert f"{tmp_path}/cluster.yaml: good, 2 workers" in output
    assert "warning" not in output
    assert ConfigManager(tmp_path / "cluster.yaml").load().cluster.auth_token_path
    rows = {line.split()[0]: line for line in output.splitlines()}
    assert "conda_env sage" in rows["node-2"]
    assert "num_cpus 8, num_gpus 0" in rows["node-3"]


def test_the_other_list_counts_where_one_is_empty(tmp_path: Path) -> None:
    file = tmp_path / "config.yaml"
    file.write_text("ssh: {workers: []}\nworkers_ssh_hosts: a b:23\n")
    manager = ConfigManager(file)
    assert manager.get_workers_ssh_hosts() == [("a", 22), ("b", 23)]
    assert manager.add_worker_ssh_host("c")
    assert file.read_text() == "ssh: {workers: []}\nworkers_ssh_hosts: a b:23 c:22\n"


def test_from_where_each_setting_comes_is_reported(tmp_path: Path) -> None:
    file = tmp_path / "config.yaml"
    file.write_text("ssh: {user: me}\nworker: {num_cpus: 2}\nworkers_ssh_hosts: [{host: a, num_gpus: 1}, root@b]\n")
    rows = [line.split() for line in call("--config", file, "config", "check", "--resolve").output.splitlines()]
    assert ["ssh", "user", "me", "ssh.user"] in rows
    assert ["ssh", "user", "root", "workers_ssh_hosts[1]"] in rows
    assert ["num_gpus", "1", "workers_ssh_hosts[0]"] in rows
    assert rows.count(["num_cpus", "2", "worker"]) == 2
    assert ["temp_dir", "/tmp/ray_{user}_a", "default"] in rows


def test_the_directories_are_those_of_each_node(tmp_path: Path) -> None:
    file = tmp_path / "config.yaml"
    file.write_text("worker: {temp_dir: /ray}\nworkers_ssh_hosts: a x=a\n")
    rows = [line.split() for line in call("--config", file, "config", "check", "--resolve").output.splitlines()]
    assert [row for row in rows if row[0] == "temp_dir"][1:] == [
        ["temp_dir", "/ray", "worker"],
        ["temp_dir", "/ray-x", "worker"],
    ]
