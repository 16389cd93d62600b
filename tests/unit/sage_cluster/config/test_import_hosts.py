"""The hosts of Ansible inventories and SAGE's later format are imported; hosts that are not read fail the check."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
import yaml

from sage_cluster.config.foreign import read_foreign_file
from sage_cluster.config_manager import ConfigManager
from sage_cluster.errors import ConfigError
from tests.support import import_fuzzer
from tests.support.cluster_command import call

INI = """
[gpu]
g[08:09] ansible_user=ml  # comment
box:2200 ansible_host=10.0.0.3 ansible_password=hunter2
[ray_head]
first ansible_host=10.0.0.1 ansible_port=2222
[ray:children]
gpu
[ray:vars]
ansible_user = "ops"
[all:vars]
ansible_user=root
ansible_ssh_private_key_file=~/key
"""
YAML = """
all:
  vars: {ansible_user: root, ansible_ssh_private_key_file: ~/key}
  children:
    ray:
      vars: {ansible_user: ops}
      children:
        gpu:
          hosts:
            g[08:09]: {ansible_user: ml}
            box: {ansible_host: 10.0.0.3, ansible_port: 2200, ansible_password: hunter2}
    ray_head:
      hosts: {first: {ansible_host: 10.0.0.1, ansible_port: 2222}}
"""
SAGE = """
provider: {type: local, head_ip: a, external_head_ip: x, worker_ips: [b]}
auth: {ssh_user: ops, connect_timeout: 5}
ray: {head_port: 7000, worker_temp_dir: /tmp/w, worker_bind_host: 0.0.0.0, other: 1}
remote: {conda_env: ml, ray_command: null}
"""


def imported(tmp_path: Path, text: str, pool: str = "") -> tuple[dict[str, Any], str]:
    (tmp_path / "theirs").write_text(text)
    written = ConfigManager(tmp_path / "ours.yaml").import_config(tmp_path / "theirs", pool=pool).read_text()
    return yaml.safe_load(written), written


@pytest.mark.parametrize("text", [INI, YAML])
def test_an_inventory(tmp_path: Path, text: str) -> None:
    config, written = imported(tmp_path, text)
    assert config["head"] == {"host": "10.0.0.1", "ssh_port": 2222, "user": "root"}
    assert config["ssh"] == {"key_path": "~/key"}
    assert config["workers_ssh_hosts"] == [
        {"host": "g08", "user": "ml"},
        {"host": "g09", "user": "ml"},
        {"host": "10.0.0.3", "port": 2200, "user": "ops", "name": "box"},
    ]
    assert "# ansible_password: log in with a key" in written
    assert "hunter2" not in written


@pytest.mark.parametrize(
    ("text", "pool", "hosts"),
    [
        ("[workers]\n127.0.0.2\n", "", ["127.0.0.2"]),
        ("a\nn-[a:e:2]\n", "", ["a", "n-a", "n-c", "n-e"]),
        ("worker: {hosts: {w: }}\nhead: {hosts: {h: }}", "", ["h", "w"]),
        ("[workers]\n[::1]:23\nwin ansible_connection=winrm\n[other]\nh", "", ["h", "::1"]),
        (
            '{"_meta": {"hostvars": {"a": {"ansible_host": "b"}}}, "all": {"children": ["g"]}, "g": {"hosts": ["a"]}}',
            "",
            ["b"],
        ),
        (INI, "gpu", ["g08", "g09", "10.0.0.3"]),
    ],
)
def test_the_head_and_the_workers(tmp_path: Path, text: str, pool: str, hosts: list[str]) -> None:
    config, _ = imported(tmp_path, text, pool)
    assert [node["host"] for node in (config["head"], *config["workers_ssh_hosts"])] == hosts


def test_variables_beside_the_inventory(tmp_path: Path) -> None:
    (tmp_path / "host_vars/a").mkdir(parents=True)
    (tmp_path / "host_vars/a/main.yml").write_text("ansible_host: '{{ inventory_hostname }}.lan'")
    (tmp_path / "host_vars/a/vault.yml").write_text("$ANSIBLE_VAULT;1.1;AES256\n3132")
    (tmp_path / "group_vars").mkdir()
    (tmp_path / "group_vars/all.yml").write_text("ansible_user: ops")
    config, written = imported(tmp_path, "[g]\na")
    assert (config["head"], config["ssh"]) == ({"host": "a.lan"}, {"user": "ops"})
    assert "vault.yml: it is encrypted" in written


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[g]\na b", "theirs:2: is not a valid line of an Ansible inventory"),
        ("[g]\n", "without SSH hosts"),
        ("[g]\nn[9:1]", "is empty"),
        ("[g]\nn[0:99999999]", "more than 10000 hosts"),
        ("[g]\na ansible_port=x", "the Ansible host a: port is 'x'"),
        ("[g]\na ansible_host='{{ x | y }}'", "is a template"),
        ("[g:children]\ng", "its own child"),
    ],
)
def test_a_malformed_inventory_is_refused(tmp_path: Path, text: str, expected: str) -> None:
    with pytest.raises(ConfigError, match=expected):
        imported(tmp_path, text)


def test_the_later_format_of_sage(tmp_path: Path) -> None:
    config, written = imported(tmp_path, SAGE)
    assert config == {
        "cluster": {"log_max_size": "1 GB", "log_max_days": 30},
        "format_version": 4,
        "head": {"host": "x", "bind_host": "a", "head_port": 7000, "conda_env": "ml"},
        "worker": {"temp_dir": "/tmp/w"},
        "ssh": {"user": "ops", "connect_timeout": 5},
        "remote": {"conda_env": "ml"},
        "workers_ssh_hosts": ["b"],
    }
    assert "# ray.other: " in written


@pytest.mark.parametrize(("temp_dir", "kept"), [("/tmp/ray", None), ("/data/ray", "/data/ray")])
def test_sages_default_of_rays_shared_directory_is_not_imported(tmp_path, temp_dir, kept):
    config, written = imported(tmp_path, SAGE.replace("other: 1", f"temp_dir: {temp_dir}"))
    assert config["head"].get("temp_dir") == kept
    assert ("# ray.temp_dir: " in written) == (kept is None)


@pytest.mark.filterwarnings("ignore::sage_cluster.config.check.ConfigWarning")
@pytest.mark.parametrize(
    ("text", "status", "expected"),
    [
        ("[workers]\n127.0.0.2\n", 1, "Ansible"),
        (YAML, 1, "Ansible"),
        (SAGE, 1, "SAGE in its later format"),
        ("boxes: [a, b]", 1, "boxes is not read"),
        ("head: {host: a}\nworkers: [b]", 1, "workers is not read"),
        ("head: {ip: a}", 1, "head.ip is not read"),
        ("head: {host: a}\nprovider: {worker_ips: [b]}", 1, "provider is not read"),
        ("head: {host: a}\ngateway: {host: b, workers: 4}", 0, "good"),
    ],
)
def test_unread_hosts_fail_the_check(tmp_path: Path, text: str, status: int, expected: str) -> None:
    (tmp_path / "theirs").write_text(text)
    done = call("--config", tmp_path / "theirs", "config", "check")
    assert done.exit_code == status
    assert expected in done.output


def test_a_list_of_logins(tmp_path):
    config, written = imported(tmp_path, "ops@a\nml@b:8\n")
    assert config["head"] == {"host": "a", "user": "ops"}
    assert config["workers_ssh_hosts"] == [{"host": "b", "port": 8, "user": "ml"}]
    assert "MPI process count" in written


@pytest.mark.parametrize("text", ["a b c", "- a\n- b"])
def test_another_kind_of_list_is_told_the_formats(tmp_path, text):
    with pytest.raises(ConfigError, match="on each line"):
        imported(tmp_path, text)


@pytest.mark.parametrize("group", ["kube_control_plane", "server", "swarm_managers"])
def test_the_control_plane_has_the_head(tmp_path, group):
    assert imported(tmp_path, f"[gpu_servers]\na\n[{group}]\nb\n")[0]["head"] == {"host": "b"}


def test_untrusted_values_are_unwrapped(tmp_path):
    text = "all: {children: [g]}\ng: {hosts: [{@: a}]}\n_meta: {hostvars: {a: {ansible_user: {@: ops}}}}"
    config, _ = imported(tmp_path, text.replace("@", "__ansible_unsafe"))
    assert (config["head"], config["ssh"]) == ({"host": "a"}, {"user": "ops"})


def test_ansible_cfg_gives_defaults(tmp_path):
    (tmp_path / "ansible.cfg").write_text("[defaults]\nremote_user=ops\nremote_port=2200\nprivate_key_file=keys/k\n")
    config, _ = imported(tmp_path, "a\nb:22 ansible_user=ml\n")
    assert config["head"] == {"host": "a", "ssh_port": 2200, "user": "ops"}
    assert config["workers_ssh_hosts"] == [{"host": "b", "port": 22, "user": "ml"}]
    assert config["ssh"] == {"key_path": str(tmp_path / "keys/k")}


def test_a_broken_ansible_cfg_is_listed(tmp_path):
    (tmp_path / "ansible.cfg").write_text("nonsense")
    assert "ansible.cfg: it cannot be read" in imported(tmp_path, "a\n")[1]


@pytest.mark.slow
def test_expanding_and_mutated_files_are_imported_or_refused():
    command = [sys.executable, "-P", import_fuzzer.__file__, "1", "200"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert (done.returncode, done.stdout) == (0, ""), done.stderr


@pytest.mark.parametrize(
    ("text", "logins"),
    [
        ("h:2201\nh:2202\nh:2203\ng:2204\n", ["h:2201", "h:2202", "h:2203", "g:2204"]),
        ("h:2201\nh\n", ["h:2201", "h:22"]),
        ("alice@h\nbob@h\ncarol@h\n", ["alice@h:22", "bob@h:22", "carol@h:22"]),
        ("[::1]:2201\n[::1]:2202\nx\n", ["::1:2201", "::1:2202", "x:22"]),
        ("[workers]\nh:2202\nh:2203\n[head]\nh:2201\n[gpu]\nh:2203\n", ["h:2201", "h:2202", "h:2203"]),
        ("h\nh:22\nh\ng\n", ["h:22", "g:22"]),
        ("[head]\nh:2201\n[gpu]\nh\ng\n[big]\ng:2202\n", ["h:2201", "g:2202"]),
    ],
)
def test_each_login_is_one_node(tmp_path, text, logins):
    config, _ = imported(tmp_path, text)
    assert [
        f"{node.get('user', '')}@{node['host']}:{node.get('port', node.get('ssh_port', 22))}".lstrip("@")
        for node in (config["head"], *config["workers_ssh_hosts"])
    ] == logins


def test_a_bad_line_of_a_host_list_is_named(tmp_path):
    (hosts := tmp_path / "hosts").write_text("a.lan\n# spare\nb.lan, the new one\nc.lan\n")
    with pytest.raises(ConfigError, match="hosts:3: is not a host"):
        read_foreign_file(hosts)
