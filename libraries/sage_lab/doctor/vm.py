"""Checks whether this machine can run a lab of full machines; a container lab does not need them."""

from __future__ import annotations

import os
import shutil
import socket
from dataclasses import replace
from pathlib import Path

import psutil

from sage_lab.doctor import container
from sage_lab.doctor.finding import Finding
from sage_lab.machine import commands, user_namespace
from sage_lab.providers.uml.kernel import (
    DISK,
    OTHER,
    TUN,
    box_directory,
    how_to_get,
    is_built,
    try_kernel,
    tun_refused,
)
from sage_lab.providers.vagrant.acceleration import prints, try_kvm
from sage_lab.providers.vagrant.box import BUILD
from sage_lab.topology import GIB, MIB, Topology

LIBVIRT_SOCKET = Path("/run/libvirt/libvirt-sock")
HASHICORP = Path("/opt/vagrant")
"""Where HashiCorp's package installs Vagrant, which does not load a distribution's plugins."""
DISK_PER_NODE = 4 * GIB
# With Ray 2.60 the kernel of a head with its dashboard takes 0.85 GiB, that of a worker 0.45 GiB, and it gives nothing
# back; the rest is for small tasks.
HEAD_MEMORY = GIB
WORKER_MEMORY = 512 * MIB
ROOT_ONLY = {"root", "runc", "tini", "sshd", "control groups", "overlay file system", "disk", "memory"}
"""What a container lab needs, and a rootless one does not, or has a check of its own for."""
BOX_PACKAGES = {"mmdebstrap": "mmdebstrap", "newuidmap": "uidmap", "mke2fs": "e2fsprogs"}
"""The programs with which a user builds a box, and their packages."""
_JOIN_GROUP = 'sudo usermod --append --groups libvirt "$USER", then log in again'
_USER_NAMESPACE = ["unshare", "--user", "--map-root-user", "--mount", "mount", "-t", "tmpfs", "tmpfs", "/run"]


def examine(topology: Topology) -> list[Finding]:
    """What a VM lab of this topology needs of this machine; boots a kernel for it, changes nothing."""
    return [vagrant(), libvirt_plugin(), box(), kvm(), *examine_host(topology), user_mode_linux()]


def examine_for_kvm(topology: Topology) -> list[Finding]:
    """Check exactly the requirements of `vagrant up` on KVM, so that every failed finding counts."""
    namespaces = [] if user_namespace.is_root() else [user_namespaces()]
    return [vagrant(), libvirt_plugin(), box(), kvm(), *examine_host(topology), *namespaces]


def examine_host(topology: Topology) -> list[Finding]:
    """Whether libvirt lets this user in, and disk and memory suffice for new machines of this topology."""
    return [libvirtd(), _disk(topology.workers), memory(topology, psutil.virtual_memory().available)]


def examine_for_user(topology: Topology) -> list[Finding]:
    """`examine_rootless`, and what `vagrant up` needs besides; boots kernels for it, changes nothing."""
    return [*examine_rootless(topology), *_of_vagrant(), _disk(topology.workers)]


def examine_rootless(topology: Topology) -> list[Finding]:
    """What an ordinary user's lab of this topology needs of this machine; boots a kernel for it, changes nothing."""
    refused = tun_refused()
    findings = [
        user_namespaces(),
        _vm(str(TUN), not refused, "closed to users" if refused else "open to users", refused),
        _user_mode_linux_or_its_build(),
        memory(topology, psutil.virtual_memory().available),
        *(finding for finding in container.examine(topology) if finding.check not in ROOT_ONLY),
    ]
    return [replace(finding, group="rootless lab") for finding in findings]


def best() -> tuple[str, str]:
    """The provider of the fastest full machines that work here, and the reason; boots a kernel to find out."""
    missing = next((f"{finding.check}: {finding.found}" for finding in _of_vagrant() if not finding.good), "")
    if not missing:
        return "vagrant", "KVM works here"
    uml = user_mode_linux()
    if uml.good:
        return "uml", f"KVM machines are unavailable ({missing}), but User Mode Linux works here"
    return "vagrant", f"neither KVM ({missing}) nor User Mode Linux ({uml.found}) works here"


def _of_vagrant() -> list[Finding]:
    return [vagrant(), libvirt_plugin(), libvirtd(), box(), kvm()]


def user_namespaces() -> Finding:
    """Whether this user may mount in a user namespace, as the box's build and every lab of an ordinary user do."""
    tried = commands.try_run(_USER_NAMESPACE)
    found = tried.stderr.strip() or "tried, works"
    return _vm("user namespaces", tried.returncode == 0, found, user_namespace.how_to_allow())


def vagrant() -> Finding:
    good, found = prints(["vagrant", "--version"], "Vagrant")
    return _vm("vagrant", good, found, _how_to_get_vagrant() if not good else "")


def libvirt_plugin() -> Finding:
    good, found = prints(["vagrant", "plugin", "list"], "vagrant-libvirt")
    return _vm("vagrant-libvirt plugin", good, found, _how_to_get_plugin() if not good else "")


def missing_vagrant_packages() -> set[str]:
    """Those of Vagrant and its plugin that are not installed, where the distribution has them."""
    if HASHICORP.is_dir() or not _is_packaged("vagrant"):
        return set()
    status = ["dpkg-query", "--show", "--showformat=${Status}\n"]
    return {name for name in ("vagrant", "vagrant-libvirt") if not prints([*status, name], "ok installed")[0]}


def _how_to_get_vagrant() -> str:
    if _is_packaged("vagrant"):
        return "apt-get install vagrant"
    return "this distribution has no package for it: install HashiCorp's, see developer.hashicorp.com/vagrant/install"


def _how_to_get_plugin() -> str:
    if _is_packaged("vagrant") and _is_packaged("vagrant-libvirt") and not HASHICORP.is_dir():
        return "apt-get install vagrant-libvirt"
    return "apt-get install libvirt-dev gcc make pkg-config; then, not as root: vagrant plugin install vagrant-libvirt"


def _is_packaged(package: str) -> bool:
    """Whether apt can install it; also where apt has no lists yet, and so knows of nothing."""
    has_lists = prints(["apt-cache", "policy", "libvirt-clients"], "Candidate:")[0]
    listed, candidate = prints(["apt-cache", "policy", package], "Candidate:")
    return (listed and "(none)" not in candidate) or (not has_lists and bool(shutil.which("apt-get")))


def box() -> Finding:
    """Whether a box is named, or the project's own can be built."""
    if named := os.environ.get("SAGE_BOX"):
        return _vm("box", True, f"SAGE_BOX is {named}", "")
    good, found = prints([str(BUILD), "check"], "all that is needed is there", timeout=60.0)
    fix = found.removeprefix("-> ") if found.startswith("-> ") else f"{BUILD} check"
    return _vm("box", good, "it is built on first use" if good else "it cannot be built here", fix)


def kvm() -> Finding:
    """Whether KVM really boots a guest: /dev/kvm may be there and not work."""
    tried = try_kvm()
    return _vm("KVM", tried.good, tried.found, tried.fix)


def user_mode_linux() -> Finding:
    """Whether a kernel boots as a program, and there is a disk for it."""
    good, found = try_kernel()
    disk = box_directory() / DISK
    if good and not disk.exists():
        good, found = False, f"{found} boots; there is no {disk}"
    return _vm("User Mode Linux", good, found, how_to_get())


def _user_mode_linux_or_its_build() -> Finding:
    """Before the first use: whether its kernel and its disk can be built."""
    if os.environ.get(OTHER) or is_built():
        return user_mode_linux()
    missing = [package for program, package in BOX_PACKAGES.items() if not shutil.which(program, path=commands.PATH)]
    found = f"it cannot be built without {', '.join(missing)}" if missing else "it is built on first use"
    return _vm("User Mode Linux", not missing, found, f"sudo apt-get install {' '.join(missing)}")


def memory(topology: Topology, available: int) -> Finding:
    """Whether so many bytes are enough for the machines and their Ray."""
    return replace(container.memory(topology, available, HEAD_MEMORY, WORKER_MEMORY), group="VM lab")


def libvirtd() -> Finding:
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(2.0)
            connection.connect(str(LIBVIRT_SOCKET))
    except PermissionError:
        return _vm("libvirtd", False, f"this user may not use {LIBVIRT_SOCKET}", _JOIN_GROUP)
    except OSError as error:
        start = "apt-get install libvirt-daemon-system && systemctl enable --now libvirtd"
        return _vm("libvirtd", False, f"{LIBVIRT_SOCKET}: {error.strerror or error}", start)
    # Where polkit decides, the socket is open to everybody.
    good, found = prints(["virsh", "--connect", "qemu:///system", "uri"], "qemu:///system")
    fix = _JOIN_GROUP if shutil.which("virsh", path=commands.PATH) else "apt-get install libvirt-clients"
    return _vm("libvirtd", good, f"{LIBVIRT_SOCKET} answers" if good else found, fix)


def _disk(workers: int) -> Finding:
    free = shutil.disk_usage("/var/lib").free
    needed = (1 + workers) * DISK_PER_NODE
    return _vm(
        "disk",
        free >= needed,
        f"{free / GIB:.1f} GiB free at /var/lib, {needed / GIB:.1f} GiB needed",
        "free space below /var/lib/libvirt, or use fewer workers",
    )


def _vm(check: str, good: bool, found: str, fix: str) -> Finding:
    return Finding("VM lab", check, good, found, "" if good else fix)
