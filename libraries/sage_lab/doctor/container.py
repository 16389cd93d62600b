"""Checks whether this machine can run a container lab."""

from __future__ import annotations

import os
import shutil
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

import psutil

from sage_lab.doctor.finding import Finding
from sage_lab.errors import LabError, MissingProgramError
from sage_lab.machine import apt, capabilities, cgroups, commands, kernel, namespaces
from sage_lab.state import get_state_directory, list_abandoned_labs
from sage_lab.topology import GIB, MIB, Topology

# Ray 2.60 takes 0.6 GiB on a head with its dashboard and 0.2 GiB on a worker; the rest is for small tasks.
REQUIRED_HEAD_MEMORY_BYTES = GIB
REQUIRED_WORKER_MEMORY_BYTES = 320 * MIB
REQUIRED_DISK_BYTES = 200 * MIB


def check_requirements(topology: Topology) -> list[Finding]:
    """Check that this host can run a container lab of the given topology. Nothing is changed."""
    findings = [_check_running_as_root()]
    findings += [_check_program_installed(program, package) for program, package in commands.PACKAGE_BY_PROGRAM.items()]
    if findings[0].good:
        findings += [
            _check_kernel_feature("overlay file system", _try_mounting_overlayfs, "modprobe overlay"),
            _check_kernel_feature(
                "network namespaces, bridge, veth", _try_creating_bridge_and_veth, "modprobe -a bridge veth"
            ),
            _check_kernel_feature("nftables in the kernel", _try_nftables, "modprobe nf_tables"),
        ]
    findings += [
        _check_cgroup_controllers(),
        check_memory(topology, psutil.virtual_memory().available),
        _check_free_disk_space(),
        _check_no_abandoned_labs(),
    ]
    return findings


def can_run_lab(findings: Sequence[Finding]) -> bool:
    """Return whether this machine passed all checks for the kind of lab that ``findings[0]`` applies to.

    Each finding applies to one kind of lab, such as "container lab" or "VM lab". Findings for the other kinds are
    ignored.
    """
    return all(finding.good for finding in findings if finding.group == findings[0].group)


def _make_finding(check_name: str, is_ok: bool, detail: str, fix: str) -> Finding:
    return Finding("container lab", check_name, is_ok, detail, "" if is_ok else fix)


def _check_running_as_root() -> Finding:
    uid = os.geteuid()
    if uid == 0 and (missing_capabilities := capabilities.list_missing_capabilities()):
        detail = f"user 0, but without {' and '.join(missing_capabilities)}"
        return _make_finding("root", False, detail, capabilities.PRIVILEGED_CONTAINER_ADVICE)
    return _make_finding("root", uid == 0, f"user {uid}", "run the lab's commands with sudo")


def _check_program_installed(program: str, package: str) -> Finding:
    try:
        detail, is_installed = commands.find_program(program), True
    except MissingProgramError:
        detail, is_installed = "not installed", False
    return _make_finding(program, is_installed, detail, apt.format_install_command([package]))


def _check_kernel_feature(check_name: str, try_feature: Callable[[], None], fix: str) -> Finding:
    """Test a kernel feature by calling ``try_feature``, and return the outcome as a Finding.

    The call runs in a temporary mount namespace and a temporary network namespace.
    """

    def enter_new_namespaces() -> None:
        kernel.unshare(kernel.CLONE_NEWNS)
        kernel.mount("none", Path("/"), flags=kernel.MS_REC | kernel.MS_SLAVE)
        kernel.unshare(kernel.CLONE_NEWNET)

    try:
        namespaces.call_in_thread(enter_new_namespaces, try_feature)
    except (OSError, LabError) as error:
        return _make_finding(check_name, False, str(error), fix)
    return _make_finding(check_name, True, "tried, works", fix)


def _try_mounting_overlayfs() -> None:
    with tempfile.TemporaryDirectory(prefix="sage-lab-doctor-") as temp_dir:
        directory = Path(temp_dir)
        kernel.mount("tmpfs", directory, "tmpfs", options="size=1m")
        try:
            for subdirectory in ("upper", "work", "merged"):
                (directory / subdirectory).mkdir()
            (directory / "upper" / "home").mkdir()
            os.setxattr(directory / "upper" / "home", "trusted.overlay.opaque", b"y")
            mount_options = f"lowerdir=/,upperdir={directory}/upper,workdir={directory}/work"
            kernel.mount("overlay", directory / "merged", "overlay", options=mount_options)
            kernel.umount(directory / "merged")
        finally:
            kernel.umount(directory, kernel.MNT_DETACH)


def _try_creating_bridge_and_veth() -> None:
    commands.run(["ip", "link", "add", "name", "control", "type", "bridge"])
    commands.run(["ip", "link", "add", "name", "port", "type", "veth", "peer", "name", "control0"])


def _try_nftables() -> None:
    commands.run(["nft", "add", "table", "inet", "sage-lab-doctor"])


def _check_cgroup_controllers() -> Finding:
    required_controllers = {"memory", "pids", "freezer"}
    available_controllers: set[str] = set()
    for hierarchy in cgroups.list_hierarchies():
        if (hierarchy / "cgroup.controllers").exists():
            available_controllers.update((hierarchy / "cgroup.controllers").read_text(encoding="utf-8").split())
            # cgroup v2 has no freezer controller: every group can be frozen.
            available_controllers.update({"freezer"} if available_controllers & {"memory", "pids"} else ())
        available_controllers.update(hierarchy.name.split(",") if hierarchy.name != "unified" else ())
    missing_controllers = sorted(required_controllers - available_controllers)
    return _make_finding(
        "control groups",
        not missing_controllers,
        f"without {', '.join(missing_controllers)}" if missing_controllers else "memory, pids, freezer",
        "boot with 'cgroup_enable=memory' on the kernel's command line",
    )


def check_memory(
    topology: Topology,
    available_bytes: int,
    head_memory_bytes: int = REQUIRED_HEAD_MEMORY_BYTES,
    memory_bytes_per_worker: int = REQUIRED_WORKER_MEMORY_BYTES,
) -> Finding:
    """Check that the available memory is enough for all nodes. All sizes are in bytes."""
    worker_count = topology.workers + len(topology.spares)  # a spare may become a worker
    needed_bytes = head_memory_bytes + worker_count * memory_bytes_per_worker
    max_workers = max(0, (available_bytes - head_memory_bytes) // memory_bytes_per_worker)
    return _make_finding(
        "memory",
        available_bytes >= needed_bytes,
        f"{available_bytes / GIB:.1f} GiB available, {needed_bytes / GIB:.1f} GiB needed "
        f"for {worker_count} workers and spares",
        f"end other programs, or use fewer workers and spares: at most {max_workers} together",
    )


def _check_free_disk_space() -> Finding:
    directory = get_state_directory()
    while not directory.exists():
        directory = directory.parent
    free_bytes = shutil.disk_usage(directory).free
    return _make_finding(
        "disk",
        free_bytes >= REQUIRED_DISK_BYTES,
        f"{free_bytes / GIB:.1f} GiB free at {directory}; the nodes' disks are in memory",
        f"free {REQUIRED_DISK_BYTES // MIB} MiB there, or set SAGE_LAB_HOME to another place",
    )


def _check_no_abandoned_labs() -> Finding:
    abandoned_labs = list_abandoned_labs()
    return _make_finding(
        "leftovers",
        not abandoned_labs,
        f"unfinished labs: {', '.join(abandoned_labs)}" if abandoned_labs else "none",
        "; ".join(f"sage-lab sweep --name {name}" for name in abandoned_labs),
    )
