"""Pruning removes only this user's unused boxes; virsh is replayed."""

from __future__ import annotations

import json
import os
import shutil

import pytest

from sage_lab.machine import lock
from sage_lab.providers.vagrant import box
from sage_lab.providers.vagrant.pruning import prune_boxes
from tests.support.replayed import virsh

OLD = "sage-lab-0123456789"
IMAGE = f"{OLD}_vagrant_box_image_0_1000_box.img"
FOREIGN_IMAGE = IMAGE.replace("1000", "2000")
VOLUMES = "Name   Path\n---\n" + "".join(f" {name}   /pool/{name}\n" for name in (IMAGE, FOREIGN_IMAGE, "a disk"))
LIBVIRT = (
    ("vol-list", VOLUMES),
    ("pool-list --name", "default\n"),
    ("pool-list --inactive", ""),
    ("list --all", "machine\n"),
    *((command, "") for command in ("dumpxml", "pool-refresh", "vol-dumpxml", "vol-delete")),
)


def write_old(path, text=""):
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    path.write_text(text)
    os.utime(path, (1000, 1000))
    return path


def add_box(name):
    directory = write_old(box.get_vagrant_home() / "boxes" / name / "0/libvirt/box.img").parents[2]
    os.utime(directory, (1000, 1000))
    return directory


def prune(**arguments):
    shown = []
    prune_boxes(shown.append, **arguments)
    return shown


@pytest.fixture(autouse=True)
def old_box(tmp_path, monkeypatch):
    monkeypatch.setenv("VAGRANT_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("SAGE_BOX_DIRECTORY", str(tmp_path / "box"))
    monkeypatch.delenv("SAGE_BOX", raising=False)
    write_old(tmp_path / "box/sage-lab.box")
    write_old(tmp_path / "box/sage-lab.box.name", OLD)
    return add_box(OLD)


def test_only_the_unused_box_goes_with_its_image_and_file(programs, tmp_path, old_box):
    replayed = virsh(programs, *LIBVIRT)
    others = {add_box(name) for name in (box.get_box_name(), "sage-lab-mine", "debian")}
    uml_disk = write_old(tmp_path / "box/sage-lab.raw")
    (tmp_path / "box/build.backup").mkdir()
    prune()
    [deletion] = [words for words in replayed.words if "vol-delete" in words]
    assert IMAGE in deletion
    assert set(old_box.parent.iterdir()) == others
    assert sorted(path.name for path in uml_disk.parent.iterdir()) == ["build.backup", "sage-lab.raw"]


@pytest.mark.parametrize(
    "answer",
    [("dumpxml", f"<source file='/pool/{IMAGE}'/>"), ("vol-dumpxml", f"<backingStore><path>/pool/{IMAGE}</path>")],
    ids=["domain", "volume"],
)
def test_a_box_that_libvirt_uses_stays(programs, answer):
    virsh(programs, answer, *LIBVIRT)
    assert prune() == []


def test_a_box_that_another_up_selected_stays_for_a_day(programs, monkeypatch, old_box):
    virsh(programs, *LIBVIRT)
    with monkeypatch.context() as other:
        other.setenv("SAGE_BOX", OLD)
        box.get_or_build_box(print)
    assert prune() == []
    write_old(box.get_vagrant_home() / "sage-lab" / OLD)
    prune()
    assert not old_box.exists()


def test_a_box_stays_while_another_checkout_has_a_machine(programs, tmp_path, old_box):
    virsh(programs, *LIBVIRT)
    machine = {"local_data_path": str(tmp_path / "other"), "extra_data": {"box": {"name": OLD}}}
    write_old(tmp_path / "home/data/machine-index/index", json.dumps({"machines": {"1": machine}}))
    machine_id = write_old(tmp_path / "other/machines/head/libvirt/id", "1")
    assert prune() == []
    machine_id.unlink()
    prune()
    assert not old_box.exists()


def test_the_image_of_a_box_removed_by_hand_goes(programs, old_box):
    virsh(programs, *LIBVIRT)
    assert prune(keep=[OLD]) == []
    shutil.rmtree(old_box)
    assert prune() == [f"removed the unused base image {IMAGE}"]


def test_nothing_goes_while_an_inactive_pool_hides_a_disk(programs):
    hidden = ("pool-list --inactive", "off\n"), ("pool-dumpxml", "<path>/off</path>"), ("dumpxml", "file='/off/a'")
    virsh(programs, *hidden, *LIBVIRT)
    [warning] = prune()
    assert "pool-start off" in warning


def test_nothing_goes_if_the_list_of_machines_is_damaged(programs, tmp_path):
    virsh(programs, *LIBVIRT)
    index = write_old(tmp_path / "home/data/machine-index/index", "{")
    [warning] = prune()
    assert str(index) in warning


def test_the_file_stays_during_a_build_and_in_a_shared_directory(programs, tmp_path):
    virsh(programs, *LIBVIRT)
    with lock.hold_file_lock(tmp_path / "box/box.lock"):
        prune()
    (tmp_path / "box").chmod(0o775)
    prune()
    assert (tmp_path / "box/sage-lab.box").exists()
