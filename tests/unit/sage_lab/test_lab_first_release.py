"""Labs and topologies of the first release stay usable."""

from __future__ import annotations

from sage_lab import Topology, slowdown
from sage_lab.ledger import Ledger
from tests.support.replayed import LEFT, commands_of, virsh


def test_its_vagrant_lab_is_taken_down_and_no_other(programs, tmp_path):
    ledger = Ledger(tmp_path / "t-vm")
    ledger.path.parent.mkdir()
    ledger.path.touch(mode=0o600)
    ledger.path.write_text('{"kind": "libvirt", "target": "t-vm"}\n')
    done = [(words, "") for words in ("destroy", "undefine", "vol-delete", "net-destroy", "net-undefine")]
    player = virsh(programs, *LEFT, *done)
    assert ledger.undo() == ["libvirt t-vm"]
    undefined = {line.split()[1] for line in commands_of(player) if "undefine" in line}
    assert undefined == {"t-vm_head", "t-vm_worker-1", "t-vm_db", "t-vm_control", "t-vm_cluster"}


def test_its_slowdown_is_kept(tmp_path):
    (tmp_path / "pace").write_text("4.7\n")
    assert slowdown.read_slowdown_factor(tmp_path) == 4.7


def test_a_topology_may_merge_keys(tmp_path):
    (tmp_path / "topology.yaml").write_text("<<: {workers: 3, memory: 1 GiB}\nworkers: 4\n")
    assert Topology.load(tmp_path / "topology.yaml") == Topology(workers=4, memory=1024**3)
