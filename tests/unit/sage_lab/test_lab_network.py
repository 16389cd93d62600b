"""A node's cable over power cuts, without a lab."""

from __future__ import annotations

from pathlib import Path

import pytest

from sage_lab import Topology
from sage_lab.ledger import Ledger
from sage_lab.machine import commands
from sage_lab.model import Completed, list_topology_nodes
from sage_lab.providers.container import network

HEAD = list_topology_nodes(Topology.of())[0]
DONE = Completed((), 0, "", "")
UP, DOWN = {"flags": ["UP"], "operstate": "UP"}, {"flags": [], "operstate": "DOWN"}


@pytest.fixture
def laid(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> network.Network:
    monkeypatch.setattr(commands, "run", lambda *_, **__: DONE)
    monkeypatch.setattr(commands, "run_unchecked", lambda *_, **__: DONE)
    monkeypatch.setattr(network, "remove_network_namespace", lambda _: True)
    return network.Network("t-lab", Ledger(tmp_path))


@pytest.mark.parametrize(
    ("links", "pulled"), [({"cluster-10": UP}, 0), ({"cluster-10": DOWN}, 1), ({}, 0)], ids=["in", "out", "interrupted"]
)
def test_a_node_comes_back_with_its_cable_as_it_was(
    laid: network.Network, monkeypatch: pytest.MonkeyPatch, links: dict[str, object], pulled: int
) -> None:
    """Also when an earlier power on was killed after it had removed the old links."""
    unplugged: list[object] = []
    monkeypatch.setattr(laid, "read_interfaces", lambda: links)
    monkeypatch.setattr(laid, "attach_to_bridges", lambda _: None)
    monkeypatch.setattr(laid, "disconnect_cluster_link", unplugged.append)
    laid.rebuild_node_network(HEAD)
    assert len(unplugged) == pulled


def test_the_cable_of_a_node_that_is_off_can_be_plugged_in(
    laid: network.Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither of its links has a carrier before it is on again."""
    monkeypatch.setattr(network, "_LINK_UP_TIMEOUT_SECONDS", 0.0)
    monkeypatch.setattr(laid, "read_interfaces", lambda: {"cluster-10": DOWN, "control-10": DOWN})
    laid.connect_cluster_link(HEAD)
