"""A command runs `ssh -G` once for each node that it uses."""

import pytest

from sage_cluster.config.schema import SshConfig
from sage_cluster.ssh import client_config
from tests.support.cluster_command import call
from tests.support.ports import free_port


@pytest.fixture
def hosts(monkeypatch):
    hosts = []
    monkeypatch.setattr(client_config, "_read_effective_ssh_options", lambda argv: hosts.append(argv[-1]) or {})
    return hosts


@pytest.mark.parametrize(("command", "count"), [("head status", 1), ("status", 4)])
def test_in_a_terminal_each_used_node_is_resolved_once(tmp_path, monkeypatch, hosts, command, count):
    port = free_port()
    workers = ",".join(f"127.0.0.{number}:{port}" for number in (2, 3, 4))
    (config := tmp_path / "config.yaml").write_text(
        f"head: {{host: 127.0.0.1, ssh_port: {port}}}\nworkers_ssh_hosts: '{workers}'\n"
    )
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True)
    call("--config", config, *command.split())
    assert (len(hosts), len(set(hosts))) == (count, count)


def test_outside_a_command_an_edit_is_noticed(hosts):
    for _ in range(2):
        client_config.resolve_route("node", 22, SshConfig())
    assert hosts == ["node", "node"]


def test_a_jump_host_may_name_the_user_of_the_login(monkeypatch):
    monkeypatch.setattr(client_config, "_read_effective_ssh_options", lambda _: {"proxyjump": "%r@gate", "user": "ann"})
    assert " -l ann " in client_config.resolve_route("node", 22, SshConfig()).proxy_command
