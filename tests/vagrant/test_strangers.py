"""`vagrant up` and `vagrant destroy` leave other people's machines, disks and networks as they are."""

import hashlib
import subprocess

from sage_lab.ledger import Ledger
from sage_lab.vagrant_project import VagrantProject
from tests.support.vagrant import POOL, list_leftovers, virsh


def define_machine(tmp_path, name, disk):
    (tmp_path / "machine.xml").write_text(
        f"<domain type='qemu'><name>{name}</name><memory>65536</memory><os><type>hvm</type></os><devices>"
        f"<disk type='file'><driver type='qcow2'/><source file='{disk}'/><target dev='vda'/></disk></devices></domain>"
    )
    virsh(f"define {tmp_path}/machine.xml")


def write_to(disk):
    subprocess.run(["qemu-io", "-c", "write -q -P 9 0 64k", POOL / disk], check=True)


def describe(machines, disks):
    return [
        *(virsh(f"dumpxml {name}") for name in machines),
        *(hashlib.sha256((POOL / name).read_bytes()).hexdigest() for name in disks),
    ]


def test_copies_clones_and_a_renamed_worker_outlive_the_lab(checkout, tmp_path, monkeypatch):
    monkeypatch.setenv("SAGE_LAB", "mine")
    checkout.up()
    virsh("destroy mine_head; destroy mine_worker-1")
    write_to("mine_head.img")
    virsh("vol-clone mine_head.img mine_head-backup.img --pool default")
    virsh("vol-create-as default 'mine_two  späces .img' 1M")
    define_machine(tmp_path, "mine_head-clone", POOL / "mine_head-vdb.qcow2")
    machines, disks = ["mine_head-clone"], ["mine_head-backup.img", "mine_head-vdb.qcow2", "mine_two  späces .img"]
    before = describe(machines, disks)
    checkout.up()
    virsh("destroy mine_head; destroy mine_worker-1; domrename mine_worker-1 kept_worker-1")
    virsh("vol-clone mine_head.img mine_new-worker.img --pool default")
    define_machine(tmp_path, "mine_new-worker", POOL / "mine_head-backup.img")
    later = (
        ["kept_worker-1", "mine_new-worker"],
        ["mine_worker-1.img", "mine_worker-1-vdb.qcow2", "mine_new-worker.img"],
    )
    before += describe(*later)
    assert "domrename kept_worker-1 mine_worker-1" in checkout.run("up", status=1)
    assert "vol-delete mine_head-vdb.qcow2" in checkout.run("destroy", "-f")
    assert describe(machines, disks) + describe(*later) == before
    assert list_leftovers() == sorted([*machines, *disks, *later[0], *later[1], "mine_control", "mine_cluster"])


def test_a_used_disk_goes_with_its_machine_unless_it_is_a_base_image(checkout, tmp_path, monkeypatch):
    monkeypatch.setenv("SAGE_LAB", "mine")
    checkout.up()
    virsh("destroy mine_head; destroy mine_worker-1")
    for disk in POOL.glob("mine_*"):
        write_to(disk)
    overlay = tmp_path / "outside the pools.qcow2"
    subprocess.run(["qemu-img", "create", "-qf", "qcow2", "-Fqcow2", "-b", POOL / "mine_head.img", overlay], check=True)
    define_machine(tmp_path, "linked", overlay)
    assert "the machine linked uses it" in checkout.run("destroy", "-f")
    assert list_leftovers() == ["linked", "mine_head.img"]


def test_a_network_with_the_lab_s_name_is_neither_redefined_nor_removed(checkout, tmp_path, monkeypatch):
    (tmp_path / "network.xml").write_text("<network><name>mine_cluster</name><ip address='10.9.8.1'/></network>")
    virsh(f"net-define {tmp_path}/network.xml")
    before = virsh("net-dumpxml mine_cluster")
    monkeypatch.setenv("SAGE_LAB", "mine")
    assert "net-undefine mine_cluster" in checkout.run("up", status=1)
    checkout.run("destroy", "-f")
    assert (list_leftovers(), virsh("net-dumpxml mine_cluster")) == (["mine_cluster"], before)


def test_a_volume_with_the_base_image_s_name_is_not_overwritten(checkout, box_image):
    name = f"blank_vagrant_box_image_0_{int(box_image.stat().st_mtime)}_box.img"
    virsh(f"vol-create-as default {name} 1G --format qcow2")
    write_to(name)
    before = describe([], [name])
    assert f"vol-delete {name}" in checkout.run("up", status=1)
    assert describe([], [name]) == before


def test_a_sweep_removes_running_machines_and_spares_a_namesake(checkout, tmp_path, monkeypatch):
    """The lab is where `sage-lab up --provider vagrant` puts it."""
    directory = tmp_path / "labs" / "mine"
    directory.mkdir(parents=True)
    ledger = Ledger(directory)
    for kind, names in (("network", ("control", "cluster")), ("domain", ("head", "worker-1", "new-worker"))):
        for name in names:
            ledger.record(f"libvirt-{kind}", f"mine_{name}")
    checkout.project = VagrantProject(directory / "vagrant")
    monkeypatch.setenv("VAGRANT_DOTFILE_PATH", str(checkout.project.state_directory))
    monkeypatch.setenv("SAGE_LAB", "mine")
    checkout.up()
    virsh("vol-create-as default mine_new-worker.img 1M")
    define_machine(tmp_path, "mine_new-worker", POOL / "mine_new-worker.img")
    ledger.undo()
    assert list_leftovers() == ["mine_new-worker", "mine_new-worker.img"]
