"""`sage-lab doctor` reports its findings, and its exit status says whether a lab can run."""

import json
import socket

import pytest
from click.testing import CliRunner

from sage_lab.cli.main import main
from sage_lab.doctor import container, packages, vm
from sage_lab.doctor.finding import Finding
from sage_lab.machine import user_namespace


@pytest.fixture
def doctor(monkeypatch):
    """Runs the command as root on a machine without KVM, with or without runc."""

    def run(*arguments, has_runc):
        runc = Finding("container lab", "runc", has_runc, "1.1" if has_runc else "missing", "install runc")
        monkeypatch.delenv("SAGE_ACCELERATION", raising=False)
        monkeypatch.setattr(user_namespace, "is_real_root", lambda: True)
        monkeypatch.setattr(container, "check_requirements", lambda _: [runc])
        monkeypatch.setattr(vm, "check_requirements", lambda _: [Finding("VM lab", "KVM", good=False, found="missing")])
        monkeypatch.setattr(packages, "build_install_commands", lambda _: {} if has_runc else {runc.group: "get runc"})
        return CliRunner().invoke(main, ["doctor", *arguments])

    return run


def test_what_only_virtual_machines_lack_does_not_fail_it(doctor):
    assert "VM lab (optional" in doctor(has_runc=True).stdout
    result = doctor("--json", has_runc=True)
    report = json.loads(result.stdout)
    assert (result.exit_code, report["fit"]) == (0, True)
    assert [(finding["check"], finding["good"]) for finding in report["findings"]] == [("runc", True), ("KVM", False)]


def test_a_missing_program_fails_it_with_the_command_to_install_it(doctor):
    result = doctor(has_runc=False)
    assert result.exit_code == 1
    assert "fix: install runc" in result.stdout
    assert result.stdout.endswith("cannot run a container lab\nto install what a container lab lacks:\n  get runc\n")


def test_workers_and_a_topology_exclude_each_other(doctor):
    result = doctor("--workers", "3", "--topology", __file__, has_runc=True)
    assert result.exit_code == 2
    assert "--topology already sets" in result.output


@pytest.mark.parametrize("broken", ["", "kvm", "libvirtd", "libvirt_plugin", "user_namespaces"])
def test_a_runner_that_demands_kvm_fails_on_each_missing_requirement(monkeypatch, broken):
    monkeypatch.setenv("SAGE_ACCELERATION", "kvm")
    monkeypatch.setattr(user_namespace, "is_real_root", lambda: False)
    monkeypatch.setattr(packages, "build_install_commands", lambda _: {})
    monkeypatch.setattr(vm, "_check_free_disk_space", lambda *_: Finding("VM lab", "disk", True, "checked"))
    for check in ("vagrant", "libvirt_plugin", "vagrant_box", "kvm", "libvirtd", "user_namespaces", "vm_memory"):
        monkeypatch.setattr(
            vm, f"check_{check}", lambda *_, check=check: Finding("VM lab", check, check != broken, "checked")
        )
    result = CliRunner().invoke(main, ["doctor"])
    assert result.exit_code == (1 if broken else 0)
    assert result.stdout.endswith(f"{'cannot' if broken else 'can'} run a VM lab\n")


def test_a_missing_virsh_is_not_blamed_on_the_users_groups(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(vm, "LIBVIRT_SOCKET", "socket")
    monkeypatch.setattr(vm, "MODULAR_LIBVIRT_SOCKET", "absent")
    monkeypatch.setattr("sage_lab.machine.commands.SYSTEM_PATH", str(tmp_path))
    with socket.create_server("socket", family=socket.AF_UNIX):
        assert vm.check_libvirtd().fix == "apt-get install libvirt-clients"
