"""Checkouts that run the real Vagrant and its plugin with an empty box. No machine gets beyond its BIOS."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.vagrant import POOL, Checkout, list_leftovers, virsh

ROOT = Path(__file__).parents[2]


def empty_libvirt():
    for name in [*list_leftovers(), *(path.name for path in POOL.glob("blank_*"))]:
        removals = (
            "destroy",
            "undefine --snapshots-metadata",
            "net-destroy",
            "net-undefine",
            "vol-delete --pool default",
        )
        virsh("; ".join(f"{removal} '{name}'" for removal in removals), check=False)


@pytest.fixture(autouse=True)
def box_image(tmp_path, monkeypatch):
    if b"own-libvirt.sh" not in Path("/proc/1/cmdline").read_bytes():
        pytest.skip("it needs a private libvirtd: scripts/with-libvirt.sh pytest tests/vagrant")
    for name in [name for name in os.environ if name.startswith(("SAGE_", "VAGRANT_"))]:
        monkeypatch.delenv(name)
    (tmp_path / "topology.yaml").write_text("workers: 1\nmemory: 128 MiB\ndisk: 64 MiB\n")
    for name, value in {
        "HOME": tmp_path,
        "VAGRANT_CHECKPOINT_DISABLE": 1,
        "SAGE_LAB_HOME": tmp_path / "labs",
        "SAGE_BOX_DIRECTORY": tmp_path / "box",
        "SAGE_PYTHON": sys.executable,
        "SAGE_ACCELERATION": "qemu",
        "SAGE_BOX": "blank",
        "SAGE_LAB_TOPOLOGY": tmp_path / "topology.yaml",
    }.items():
        monkeypatch.setenv(name, str(value))
    image = tmp_path / ".vagrant.d/boxes/blank/0/libvirt/box.img"
    image.parent.mkdir(parents=True)
    image.with_name("metadata.json").write_text(
        json.dumps({"provider": "libvirt", "format": "qcow2", "virtual_size": 1})
    )
    subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", image, "1G"], check=True)
    subprocess.run(["qemu-io", "-c", "write -q -P 7 0 100M", image], check=True)
    empty_libvirt()  # the pool outlives a killed run
    yield image
    image.unlink()
    empty_libvirt()


@pytest.fixture
def make_checkout(tmp_path):
    made = []

    def make(name):
        (tmp_path / name).mkdir()
        shutil.copy(ROOT / "Vagrantfile", tmp_path / name)
        (tmp_path / name / "provision").symlink_to(ROOT / "provision")
        made.append(Checkout(tmp_path / name))
        return made[-1]

    yield make
    for checkout in made:
        checkout.kill()


@pytest.fixture
def checkout(make_checkout):
    return make_checkout("one")
