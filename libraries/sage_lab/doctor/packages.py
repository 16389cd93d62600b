"""Find the system packages that a lab needs but that are not installed."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable

from sage_lab.doctor import vm
from sage_lab.doctor.finding import LabKind
from sage_lab.machine import apt, commands, user_namespace
from sage_lab.providers.uml.kernel import DISK_IMAGE_NAME, get_image_cache_directory

_VM_LAB_PACKAGE_BY_PROGRAM = {
    "virsh": "libvirt-clients",
    "libvirtd": "libvirt-daemon-system",
    "qemu-img": "qemu-utils",
    "qemu-system-x86_64": "qemu-system-x86",
    "dnsmasq": "dnsmasq-base",
    "curl": "curl",
}
_COMMON_PACKAGE_BY_PROGRAM = {"ping": "iputils-ping", "nsenter": "util-linux"}


def build_install_commands(lab_kinds: Iterable[LabKind]) -> dict[LabKind, str]:
    """Return a dict that maps each kind of lab to the apt command that installs its missing packages.

    A kind of lab is omitted if all of its packages are installed.
    """
    # Under sudo, the command is pasted into the shell of the user who called it.
    use_sudo = not user_namespace.is_real_root() or "SUDO_USER" in os.environ
    update = "sudo apt-get update" if use_sudo else "apt-get update"
    return {
        lab_kind: f"{update} && {apt.format_install_command(packages, use_sudo=use_sudo)}"
        for lab_kind in lab_kinds
        if (packages := _find_missing_packages(lab_kind))
    }


def _find_missing_packages(lab_kind: LabKind) -> list[str]:
    package_by_program = {**commands.PACKAGE_BY_PROGRAM, **_COMMON_PACKAGE_BY_PROGRAM}
    if lab_kind != "container lab":
        package_by_program = {
            program: package
            for program, package in package_by_program.items()
            if program not in vm.CHECKS_SKIPPED_IF_ROOTLESS
        }
        package_by_program["mke2fs"] = "e2fsprogs"
    if lab_kind == "VM lab":
        package_by_program |= vm.IMAGE_TOOL_PACKAGE_BY_PROGRAM | _VM_LAB_PACKAGE_BY_PROGRAM
    elif lab_kind == "rootless lab" and not (get_image_cache_directory() / DISK_IMAGE_NAME).exists():
        package_by_program |= vm.IMAGE_TOOL_PACKAGE_BY_PROGRAM
    missing_packages = {
        package
        for program, package in package_by_program.items()
        if not shutil.which(program, path=commands.SYSTEM_PATH)
    }
    return sorted(missing_packages | (vm.find_missing_vagrant_packages() if lab_kind == "VM lab" else set()))
