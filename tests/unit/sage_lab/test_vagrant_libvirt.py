"""Power, freezing, cables and what a sweep removes through virsh, which is replayed."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from sage_lab import LabError, LabNameError, NodeStateError, SweepError
from sage_lab.errors import HostCommandError
from sage_lab.machine import commands
from sage_lab.providers.vagrant import libvirt, undo
from tests.support.replayed import LEFT, commands_of, virsh


@pytest.mark.parametrize(
    ("output", "state"),
    [
        ("running\n\n", "running"),
        ("paused\n\n", "paused"),
        ("shut off\n\n", "stopped"),
        ("crashed\n\n", "stopped"),
        ("in shutdown\n\n", "stopped"),
    ],
)
def test_the_state_of_a_domain_is_one_of_the_lab_s(programs: Path, output: str, state: str) -> None:
    player = virsh(programs, ("domstate t-vm_head", output))
    assert libvirt.Domain("t-vm", "head", "02:00:00:00:00:01").read_state() == state
    assert commands_of(player) == ["domstate t-vm_head"]


def test_a_domain_that_is_not_there_is_stopped_and_another_trouble_is_an_error(programs: Path) -> None:
    virsh(programs, ("domstate", "error: failed to get domain 't-vm_head'", 1))
    assert libvirt.Domain("t-vm", "head", "x").read_state() == "stopped"
    virsh(programs, ("domstate", "error: failed to connect to the hypervisor", 1))
    with pytest.raises(HostCommandError, match="failed to connect to the hypervisor"):
        libvirt.Domain("t-vm", "head", "x").read_state()


def test_power_freeze_and_cable_are_asked_of_libvirt_once(programs: Path) -> None:
    link = "02:00:c6:13:01:0a"
    domain = libvirt.Domain("t-vm", "head", link)
    player = virsh(programs, ("domstate", "running"), ("destroy", ""), ("suspend", ""), ("domif-setlink", ""))
    domain.power_off()
    domain.power_on()
    domain.freeze()
    domain.thaw()
    domain.set_cluster_link_state(plugged=False)
    done = [line for line in commands_of(player) if not line.startswith("domstate")]
    pulled = f"domif-setlink t-vm_head {link} down"
    assert done == ["destroy t-vm_head", "suspend t-vm_head", f"{pulled} --config", pulled]
    player = virsh(programs, ("domstate", "shut off"), ("start", ""), ("domif-setlink", ""))
    domain.power_off()
    domain.power_on()
    with pytest.raises(NodeStateError, match="cannot freeze it: the node is stopped"):
        domain.freeze()
    domain.set_cluster_link_state(plugged=True)
    assert [line for line in commands_of(player) if "setlink" in line] == [
        f"domif-setlink t-vm_head {link} up --config"
    ]
    assert "start t-vm_head" in commands_of(player)
    assert "destroy t-vm_head" not in commands_of(player)


@pytest.mark.parametrize(("output", "plugged"), [(f"{'02:00'} up\n", True), ("02:00 down\n", False)])
def test_a_cable_is_plugged_or_not(programs: Path, output: str, plugged: bool) -> None:
    virsh(programs, ("domif-getlink t-vm_head 02:00", output))
    assert libvirt.Domain("t-vm", "head", "02:00").is_cluster_link_connected() is plugged


def test_a_snapshot_of_the_same_name_goes_before_and_an_unknown_one_is_named(programs: Path) -> None:
    domain = libvirt.Domain("t-vm", "head", "x")
    done = [(words, "") for words in ("snapshot-delete", "snapshot-create-as", "snapshot-revert")]
    player = virsh(programs, ("snapshot-list", "fresh\n"), *done)
    domain.save_snapshot("fresh")
    domain.restore_snapshot("fresh")
    assert [line for line in commands_of(player) if "list" not in line] == [
        "snapshot-delete t-vm_head fresh",
        "snapshot-create-as t-vm_head fresh",
        "snapshot-revert t-vm_head fresh --paused",
    ]
    with pytest.raises(LabError, match="there is no snapshot 'other'"):
        domain.restore_snapshot("other")


def test_names_that_somebody_has_already_are_refused_before_anything_is_made(programs: Path) -> None:
    virsh(programs, *LEFT)
    libvirt.require_unused_names(["t-new_head"], ["t-new_control"])
    with pytest.raises(
        LabNameError, match=r"of these names: t-vm_control, t-vm_head, t-vm_head-vdb.qcow2, t-vm_head.img"
    ):
        libvirt.require_unused_names(["t-vm_head", "t-vm_worker-2"], ["t-vm_control"])


def test_a_sweep_that_libvirt_does_not_answer_is_no_sweep(programs: Path) -> None:
    virsh(programs, ("", "error: failed to connect to the hypervisor", 1))
    with pytest.raises(SweepError, match="failed to connect"):
        undo.remove_machine("t-vm_head")


def test_a_sweep_without_virsh_finds_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for program in ("env", "setpriv"):
        (tmp_path / program).symlink_to(shutil.which(program) or program)
    monkeypatch.setattr(commands, "SYSTEM_PATH", str(tmp_path))
    assert undo.remove_machine("t-vm_head") is False
