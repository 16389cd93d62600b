"""Labs and topologies of the first release stay usable."""

from __future__ import annotations

import json

import pytest

from sage_lab import Topology, slowdown
from sage_lab.errors import SweepError
from sage_lab.ledger import Ledger
from sage_lab.providers import Capability, free_networks
from sage_lab.providers.vagrant.provider import VagrantProvider
from sage_lab.state import read_lab_description
from sage_lab.vagrant_project import VagrantProject
from tests.support.fake_libvirt import FakeLibvirt


def test_its_vagrant_lab_is_taken_down_and_no_other(monkeypatch, tmp_path):
    ledger = Ledger(tmp_path / "t-vm")
    ledger.path.parent.mkdir()
    ledger.path.touch(mode=0o600)
    ledger.path.write_text('{"kind": "libvirt", "target": "t-vm"}\n')
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path))
    host = FakeLibvirt(monkeypatch)
    host.add_lab(VagrantProject(tmp_path / "t-vm" / "vagrant"), "t-vm", release="0.1")
    host.add_machine("t-vm_db")
    assert ledger.undo()[-2:] == ["libvirt-network t-vm_cluster", "libvirt-network t-vm_control"]
    assert list(host.objects) == [("machine", "t-vm_db")]


def test_its_ledger_cannot_take_down_another_lab(monkeypatch, tmp_path):
    ledger = Ledger(tmp_path / "t-vm")
    ledger.path.parent.mkdir()
    ledger.record("libvirt", "t-other")
    monkeypatch.setenv("SAGE_LAB_HOME", str(tmp_path))
    host = FakeLibvirt(monkeypatch)
    host.add_lab(VagrantProject(tmp_path / "t-other" / "vagrant"), "t-other", release="0.1")
    before = list(host.objects)
    with pytest.raises(SweepError, match="libvirt t-other"):
        ledger.undo()
    assert list(host.objects) == before


@pytest.mark.parametrize(
    ("stored", "lifetime"),
    [
        ({"provider": "container"}, "boot"),
        ({"provider": "static"}, "own"),
        ({"provider": "vagrant"}, "lab"),
        ({"provider": "vagrant", "lifetime": "own"}, "own"),
    ],
)
def test_a_lab_without_a_saved_lifetime_has_that_of_its_provider(tmp_path, stored, lifetime):
    (tmp_path / "lab.json").write_text(json.dumps({"topology": {}, **stored}))
    assert read_lab_description(tmp_path)["lifetime"] == lifetime


@pytest.mark.parametrize(
    ("newer", "address", "has_server"),
    [({}, "198.18.3.10", False), ({"numbers": {"head": 42}, "lab_port": 9922}, "198.18.3.42", True)],
)
def test_its_machines_keep_their_addresses_and_lack_the_management_server(tmp_path, newer, address, has_server):
    saved = {"driver": "kvm", "cluster": "198.18.3", "addresses": {}, "login": {"user": "root", "key": "k"}, **newer}
    (tmp_path / free_networks.SAVED_SETTINGS_FILE_NAME).write_text(json.dumps(saved))
    provider = VagrantProvider("t-vm", tmp_path, Topology.of(workers=1))
    assert provider.machines[0].cluster_address == address
    assert bool(provider.unsupported_reason(Capability.SSH_SERVER)) != has_server


def test_its_slowdown_is_kept(tmp_path):
    (tmp_path / "pace").write_text("4.7\n")
    assert slowdown.read_slowdown_factor(tmp_path) == 4.7
    (tmp_path / "slowdown").write_text("2.0\n")
    assert slowdown.read_slowdown_factor(tmp_path) == 2.0


def test_a_topology_may_merge_keys(tmp_path):
    (tmp_path / "topology.yaml").write_text("<<: {workers: 3, memory: 1 GiB}\nworkers: 4\n")
    assert Topology.load(tmp_path / "topology.yaml") == Topology(workers=4, memory=1024**3)
