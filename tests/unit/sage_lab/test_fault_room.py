"""Faults that take all room of a node: on machines with disks and memory of their own there is more than one place."""

from __future__ import annotations

import mmap
import time
from pathlib import Path

import pytest

from sage_lab.faults.on_node import disk_faults, resource_faults
from sage_lab.faults.on_node.disk_faults import FullDisk
from sage_lab.faults.on_node.resource_faults import MemoryHog


@pytest.mark.parametrize(("own", "filled"), [(False, ["system"]), (True, ["ray", "system"])], ids=["shared", "own"])
def test_with_the_system_s_disk_that_of_ray_s_files_is_full(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, own: bool, filled: list[str]
) -> None:
    system, ray = tmp_path / "system", tmp_path / "ray"
    system.mkdir()
    ray.mkdir()
    monkeypatch.setattr(disk_faults, "_get_device_id", lambda _: 1)
    monkeypatch.setattr(disk_faults, "_extend_file", lambda *_: False)
    monkeypatch.setattr(Path, "is_mount", lambda path: own and path == ray)
    plan = {"directory": str(system), "ray": str(ray), "leave": 0}
    fault = FullDisk("f1", {**plan, **FullDisk("f1", plan).prepare()})
    fault.apply()
    assert sorted(path.parent.name for path in tmp_path.glob("*/.sage-fault-f1")) == filled
    fault.heal()
    assert not list(tmp_path.glob("*/.sage-fault-f1"))


def test_a_disk_is_healed_though_the_directory_is_gone(tmp_path: Path) -> None:
    directory = tmp_path / "session"
    directory.mkdir()
    plan = {"directory": str(directory), "ray": str(tmp_path / "none"), "leave": 0}
    fault = FullDisk("f1", {**plan, **FullDisk("f1", plan).prepare()})
    directory.rmdir()
    fault.heal()
    assert fault.why_not_recovered() == ""


def test_the_limit_of_a_machine_of_its_own_is_all_of_its_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    """The first control group of a kernel has no limit, and no account of what is in use."""
    monkeypatch.setattr(resource_faults, "read_cgroup_memory_usage", lambda: (0, 0))
    plan = MemoryHog("f1", {"percent": 90, "whole": True}).prepare()
    assert 0 < plan["bytes"] < plan["limit"]


def test_a_hog_whose_memory_is_swapped_out_takes_no_more_than_was_asked_for(monkeypatch: pytest.MonkeyPatch) -> None:
    looks, page = iter(range(10)), mmap.PAGESIZE  # more looks end the test

    def swapped() -> tuple[int, int]:
        next(looks)
        return 0, 4 * page

    def idle(_: float) -> None:
        raise InterruptedError

    monkeypatch.setattr(resource_faults, "_MEMORY_CHUNK_BYTES", page)
    monkeypatch.setattr(resource_faults, "read_cgroup_memory_usage", swapped)
    monkeypatch.setattr(time, "sleep", idle)
    with pytest.raises(InterruptedError):
        MemoryHog("f1", {"whole": False, "bytes": 4 * page}).keep_active()
