"""Pruning removes only this user's unused boxes; libvirt is a fake."""

from __future__ import annotations

import json
import os
import shutil

import pytest

from sage_lab.machine import lock
from sage_lab.providers.vagrant import box
from sage_lab.providers.vagrant.pruning import prune_boxes
from tests.support.fake_libvirt import FakeLibvirt

OLD = "sage-lab-0123456789"
IMAGE = f"{OLD}_vagrant_box_image_0_1000_box.img"
FOREIGN_IMAGE = IMAGE.replace("1000", "2000")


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
    write_old(box.get_vagrant_home() / "sage-lab" / OLD)
    return add_box(OLD)


@pytest.fixture(autouse=True)
def host(monkeypatch):
    host = FakeLibvirt(monkeypatch)
    for path in (f"/default/{IMAGE}", f"/default/{FOREIGN_IMAGE}", f"/other/{IMAGE}", "/other/two  spaces"):
        host.add_volume(path)
    return host


def test_only_the_unused_box_goes_with_its_image_and_file(host, tmp_path, old_box):
    before = set(host.objects)
    others = {add_box(name) for name in (box.get_box_name(), "sage-lab-mine", "sage-lab-aaaaaaaaaa", "debian")}
    uml_disk = write_old(tmp_path / "box/sage-lab.raw")
    (tmp_path / "box/build.backup").mkdir()
    prune()
    assert before - set(host.objects) == {("volume", f"/default/{IMAGE}")}
    assert [call for call in host.calls if "refresh" in call] == ["pool-refresh default"]
    assert set(old_box.parent.iterdir()) == others
    assert sorted(path.name for path in uml_disk.parent.iterdir()) == ["build.backup", "sage-lab.raw"]


@pytest.mark.parametrize("user", ["domain", "volume"])
def test_a_box_that_libvirt_uses_stays(host, user):
    if user == "domain":
        host.add_machine("machine", [f"/default/{IMAGE}"])
    else:
        host.add_volume("/other/an  overlay", backing=f"/default/{IMAGE}")
    assert prune() == []


def test_a_box_that_another_up_selected_stays_for_a_day(monkeypatch, old_box):
    with monkeypatch.context() as other:
        other.setenv("SAGE_BOX", OLD)
        box.get_or_build_box(print)
    assert prune() == []
    write_old(box.get_vagrant_home() / "sage-lab" / OLD)
    prune()
    assert not old_box.exists()


def test_a_box_stays_while_another_checkout_has_a_machine(tmp_path, old_box):
    machine = {"local_data_path": str(tmp_path / "other"), "extra_data": {"box": {"name": OLD}}}
    write_old(tmp_path / "home/data/machine-index/index", json.dumps({"machines": {"1": machine}}))
    machine_id = write_old(tmp_path / "other/machines/head/libvirt/id", "1")
    assert prune() == []
    machine_id.unlink()
    prune()
    assert not old_box.exists()


def test_the_image_of_a_box_removed_by_hand_goes(old_box):
    assert prune(keep=[OLD]) == []
    shutil.rmtree(old_box)
    assert prune() == [f"removed the unused base image {IMAGE}"]


def test_nothing_goes_while_an_inactive_pool_hides_a_disk(host):
    host.inactive_pools = ["off"]
    host.add_machine("machine", ["/off/a"])
    [warning] = prune()
    assert "pool-start off" in warning


def test_nothing_goes_if_the_list_of_machines_is_damaged(tmp_path):
    index = write_old(tmp_path / "home/data/machine-index/index", "{")
    [warning] = prune()
    assert str(index) in warning


def test_the_file_stays_during_a_build_and_in_a_shared_directory(tmp_path):
    with lock.hold_file_lock(tmp_path / "box/box.lock"):
        prune()
    (tmp_path / "box").chmod(0o775)
    prune()
    assert (tmp_path / "box/sage-lab.box").exists()
