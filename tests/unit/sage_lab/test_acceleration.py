"""The probe that decides between KVM and software emulation."""

from __future__ import annotations

import os
import shutil
import time

import pytest

from sage_lab.doctor import vm
from sage_lab.providers.vagrant import acceleration
from sage_lab.providers.vagrant.boot_sector import BOOT_SUCCESS_MESSAGE
from tests.support.programs import make_program

FOREVER = "exec sleep 600"


@pytest.fixture
def qemu(tmp_path, programs, monkeypatch):
    """Install a stand-in for QEMU with this script, on a machine with /dev/kvm and without any kernel image."""
    (tmp_path / "kvm").touch()
    monkeypatch.setattr(acceleration, "KVM_DEVICE", tmp_path / "kvm")
    monkeypatch.setenv("SAGE_BOX_DIRECTORY", str(tmp_path))
    monkeypatch.delenv("SAGE_ACCELERATION", raising=False)
    return lambda script: make_program(programs / acceleration.QEMU_EXECUTABLE, f"#!/bin/sh\n{script}\n")


@pytest.fixture
def virsh(tmp_path, programs, qemu, monkeypatch):
    """Install a stand-in for virsh that runs a script to create the guest, for a user who may not open /dev/kvm."""
    qemu("exit 1")
    access = os.access
    monkeypatch.setattr(os, "access", lambda path, mode: path != acceleration.KVM_DEVICE and access(path, mode))

    def install(create, state="running"):
        script = (
            f'case $3 in create) cd "${{4%/*}}"; {create} ;; domstate) echo {state} ;; *) touch {tmp_path}/$3 ;; esac'
        )
        make_program(programs / "virsh", f"#!/bin/sh\n{script}\n")

    return install


@pytest.mark.skipif(
    not shutil.which(acceleration.QEMU_EXECUTABLE), reason="no QEMU: provision/controller/install.sh vm"
)
def test_the_boot_sector_prints_its_message_on_an_emulated_processor():
    assert acceleration.try_boot_with_qemu("tcg") == (True, "")


def test_kvm_is_chosen_without_a_kernel_image_as_soon_as_the_guest_prints(qemu):
    qemu(f"echo '{BOOT_SUCCESS_MESSAGE}'; {FOREVER}")
    warnings, began = [], time.monotonic()
    assert acceleration.select_libvirt_driver(warnings.append) == "kvm"
    assert warnings == []
    assert time.monotonic() - began < acceleration.TEST_VM_BOOT_TIMEOUT_SECONDS


@pytest.mark.parametrize(
    ("script", "found"),
    [
        ("echo 'failed to initialize kvm: Operation not permitted' >&2; exit 1", "failed to initialize kvm"),
        (f"printf 'KVM internal error. Suberror: 1\\nRAX=0\\n' >&2; {FOREVER}", "KVM internal error"),
        ("exit 0", "exited with status 0"),
    ],
)
def test_a_guest_that_fails_is_reported_with_the_reason(qemu, script, found):
    qemu(script)
    finding = vm.check_kvm()
    assert not finding.good
    assert found in finding.found


def test_a_silent_guest_is_ended_at_the_deadline(qemu, monkeypatch):
    qemu(FOREVER)
    monkeypatch.setattr(acceleration, "TEST_VM_BOOT_TIMEOUT_SECONDS", 0.2)
    warnings = []
    assert acceleration.select_libvirt_driver(warnings.append) == "qemu"
    assert "printed nothing for 0.2 s" in warnings[0]


def test_libvirt_boots_the_disk_for_a_user_who_may_not_open_the_device(virsh, tmp_path):
    virsh(f"grep -q \"$PWD/disk.img\" guest.xml && grep -ao '{BOOT_SUCCESS_MESSAGE}' disk.img >>console")
    assert vm.check_kvm().good
    assert (tmp_path / "destroy").exists()


def test_a_guest_that_libvirt_pauses_is_reported_with_its_log(virsh):
    virsh("true", state="paused")
    assert "it stopped, see /var/log/libvirt/qemu/sage-lab-" in vm.check_kvm().found


def test_a_refusal_by_libvirt_is_not_blamed_on_the_processor(virsh):
    virsh("echo 'error: authentication unavailable' >&2; exit 1")
    finding = vm.check_kvm()
    assert "authentication unavailable" in finding.found
    assert "libvirtd" in finding.fix


def test_kvm_that_cannot_be_tried_is_reported_with_the_fix(qemu, tmp_path, monkeypatch):
    monkeypatch.setattr("sage_lab.machine.commands.SYSTEM_PATH", "/nonexistent")
    assert vm.check_kvm().fix == "apt-get install qemu-system-x86"
    monkeypatch.setattr(acceleration, "KVM_DEVICE", tmp_path / "gone")
    assert "modprobe kvm" in vm.check_kvm().fix


def test_a_device_that_only_root_may_open_is_reported_with_the_command(virsh, monkeypatch):
    virsh("echo 'error: Permission denied' >&2; exit 1")
    monkeypatch.setattr(acceleration, "is_kvm_root_only", lambda: True)
    assert "sudo chmod 660 /dev/kvm" in vm.check_kvm().fix
