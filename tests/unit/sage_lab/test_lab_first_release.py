"""Labs and topologies of the first release stay usable."""

from __future__ import annotations

from sage_lab import Topology, slowdown
from sage_lab.ledger import Ledger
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
    assert ledger.undo() == ["libvirt t-vm"]
    assert list(host.objects) == [("machine", "t-vm_db")]


def test_its_slowdown_is_kept(tmp_path):
    (tmp_path / "pace").write_text("4.7\n")
    assert slowdown.read_slowdown_factor(tmp_path) == 4.7


def test_a_topology_may_merge_keys(tmp_path):
    (tmp_path / "topology.yaml").write_text("<<: {workers: 3, memory: 1 GiB}\nworkers: 4\n")
    assert Topology.load(tmp_path / "topology.yaml") == Topology(workers=4, memory=1024**3)
