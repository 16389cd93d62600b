"""A node's address and interface reach its settings, and Gloo gets the interface only where it needs it."""

import sys

import pytest

from sage_cluster.config.schema import Config
from sage_cluster.nodes.spec import get_worker_nodes
from sage_cluster.on_node.system import ports
from sage_cluster.on_node.system.environment import environment_of
from sage_cluster.on_node.system.interfaces import (
    GLOO_INTERFACE_VARIABLE,
    NODE_INTERFACE_VARIABLE,
    find_interface,
    get_gloo_variables,
)


@pytest.mark.parametrize(("address", "name"), [("127.0.0.1", "lo"), ("203.0.113.9", ""), ("2001:db8::9", ""), ("", "")])
def test_the_interface_of_an_address(address, name):
    assert find_interface(address) == name


@pytest.mark.parametrize(
    ("resolved", "environ", "added"),
    [
        ("127.0.1.1", {NODE_INTERFACE_VARIABLE: "eth1"}, {GLOO_INTERFACE_VARIABLE: "eth1"}),
        ("127.0.1.1", {NODE_INTERFACE_VARIABLE: "eth1", GLOO_INTERFACE_VARIABLE: "ib0"}, {}),
        ("127.0.1.1", {NODE_INTERFACE_VARIABLE: ""}, {}),
        ("192.0.2.1", {NODE_INTERFACE_VARIABLE: "eth1"}, {}),
    ],
)
def test_gloo_is_kept_off_the_loopback(monkeypatch, resolved, environ, added):
    monkeypatch.setattr(ports, "resolve_host", lambda _: resolved)
    assert get_gloo_variables(environ) == added


def test_env_and_setup_commands_see_both(tmp_path):
    worker = {
        "python_path": sys.executable,
        "setup_commands": ["export HOST_IP=$SAGE_NODE_ADDRESS"],
        "env": {"NIC": "$SAGE_NODE_INTERFACE"},
        "expand_env": True,
    }
    (node,) = get_worker_nodes(Config.model_validate({"worker": worker, "workers_ssh_hosts": "worker"}))
    environ = environment_of({**node.spec, "temp_dir": str(tmp_path)}).environ
    assert (environ["HOST_IP"], environ["NIC"]) == ("127.0.0.1", "lo")
