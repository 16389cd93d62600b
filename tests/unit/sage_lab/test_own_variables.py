"""The user's variables for their own cluster and proxy do not apply to a lab, and are back afterwards."""

import os
from urllib.request import proxy_bypass_environment

from sage_lab import Topology, own_variables
from sage_lab.model import list_topology_nodes

NODES = list_topology_nodes(Topology())


def test_rays_client_variables_are_set_aside_and_others_stay(monkeypatch):
    own = {"RAY_ADDRESS": "production:6379", "RAY_AUTH_TOKEN": "mine", "RAY_DEDUP_LOGS": "0"}
    monkeypatch.setattr(os, "environ", dict(own))
    with own_variables.set_aside(NODES):
        assert [name for name in os.environ if name.startswith("RAY_")] == ["RAY_DEDUP_LOGS"]
    assert os.environ == own


def test_only_nodes_and_the_users_own_exceptions_bypass_the_proxy(monkeypatch):
    monkeypatch.setattr(os, "environ", {"http_proxy": "http://proxy:3128", "NO_PROXY": "wiki.example"})
    with own_variables.set_aside(NODES):
        hosts = ("head:8265", NODES[1].cluster_address, "wiki.example", "index.example")
        assert [bool(proxy_bypass_environment(host)) for host in hosts] == [True, True, True, False]
