"""After any interruption, `vagrant up` works and `vagrant destroy` leaves nothing."""

import filecmp
import os
import random
from pathlib import Path

import pytest

from tests.support.vagrant import POOL, list_leftovers, virsh

WATCHED = (POOL, Path("/etc/libvirt/qemu"), Path("/etc/libvirt/qemu/networks"), Path("/run/libvirt/qemu"))


def kill_after_changes(checkout, count, is_done):
    """Moments are counted in libvirt's files that appear or vanish, so that a seed means the same on any host."""

    def list_files():
        return {
            path for directory in WATCHED for path in directory.glob("*") if path.suffix in {".xml", ".img", ".qcow2"}
        }

    before = list_files()
    checkout.wait_until(lambda: len(before ^ list_files()) >= count or is_done())
    checkout.kill()


@pytest.mark.parametrize("seed", range(6))
def test_killed_commands(checkout, box_image, seed):
    chance = random.Random(seed)
    for words in (("up",), ("destroy", "-f")):
        checkout.start(*words)
        count = chance.randint(1, 10)
        kill_after_changes(checkout, count, lambda: checkout.process.poll() == 0 or checkout.is_waiting_for_guests())
        if seed % 2:
            checkout.delete_records()
        if words == ("up",) or seed % 3 == 0:
            checkout.up()
            (base_image,) = POOL.glob("blank_*")
            assert filecmp.cmp(base_image, box_image, shallow=False)
    checkout.run("destroy", "-f")
    assert list_leftovers() == []


def test_half_made_machines_and_a_partial_base_image_are_made_again(checkout, box_image):
    checkout.up()
    head, worker = (f"{checkout.project.lab_name}_{name}" for name in ("head", "worker-1"))
    virsh(f"destroy {head}; undefine {head}")  # its disks stay, as when libvirtd is killed
    virsh(f"destroy {worker}; detach-interface {worker} network --mac 02:00:c6:13:01:0b --config")
    (base_image,) = POOL.glob("blank_*")
    os.truncate(base_image, 10_000_000)
    checkout.up()
    assert filecmp.cmp(base_image, box_image, shallow=False)


def test_machines_outlive_their_records_and_a_suspend_without_a_lease(checkout, monkeypatch):
    monkeypatch.setenv("SAGE_LAB", "mine")
    checkout.up()
    machines = checkout.project.read_machine_ids()
    assert "<lease expiry='0'" in virsh("net-dumpxml mine_control")
    monkeypatch.delenv("SAGE_LAB")
    monkeypatch.delenv("SAGE_LAB_TOPOLOGY")
    checkout.delete_records()
    assert checkout.run("status").count("paused") == 2
    checkout.up()
    assert checkout.project.read_machine_ids() == machines
