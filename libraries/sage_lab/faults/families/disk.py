"""Faults of a node's disk."""

from __future__ import annotations

import re

from sage_lab.faults.kinds import SHORT_RANDOM_INJECTION, Family, Kind, Option, Plan
from sage_lab.faults.means import OffNodeInjector, OnNodeInjector, TempDirInjector
from sage_lab.faults.on_node.device_faults import BrokenDisk
from sage_lab.faults.on_node.disk_faults import FullDisk, UnwritableDirectory
from sage_lab.files import RAY_TEMP_DIRECTORY
from sage_lab.lab import Lab
from sage_lab.model import Completed
from sage_lab.providers import Capability


def _why_directory_not_read_only(lab: Lab, node: str, plan: Plan) -> str:
    result = _touch_probe_file(lab, node, plan)
    return (
        ""
        if "Read-only file system" in result.stderr
        else f"touch ended with {result.returncode}: {result.stderr.strip()}"
    )


def _why_directory_not_writable(lab: Lab, node: str, plan: Plan) -> str:
    error = _touch_probe_file(lab, node, plan).stderr
    return error.strip() if "Read-only file system" in error else ""


def _touch_probe_file(lab: Lab, node: str, plan: Plan) -> Completed:
    """Try to create a temporary file in the directory that the fault affects, and return the result of ``touch``."""
    path = f"{plan['directory']}/.sage-fault-probe"
    result = lab.run(node, ["touch", "--", path])
    lab.run(node, ["rm", "-f", "--", path])
    return result


def _why_disk_not_throttled(lab: Lab, node: str, plan: Plan) -> str:
    """Return an error message if uncached disk writes are more than twice as fast as the requested limit."""
    path = f"{plan['directory']}/.sage-fault-probe"
    max_bytes_per_second = int(plan["kilobytes"]) * 1024
    argv = [
        "dd",
        "if=/dev/zero",
        f"of={path}",
        "bs=64k",
        f"count={max(4, max_bytes_per_second // 65536)}",
        "oflag=direct",
    ]
    result = lab.run(node, argv, timeout=60)
    lab.run(node, ["rm", "-f", "--", path])
    if result.returncode != 0:
        return f"dd ended with {result.returncode}: {result.stderr.strip()}"
    bytes_written, seconds = re.findall(r"(\d+) bytes.*?, ([\d.e-]+) s,", result.stderr)[-1]
    bytes_per_second = int(bytes_written) / float(seconds)
    return (
        ""
        if bytes_per_second <= 2 * max_bytes_per_second
        else f"{bytes_per_second / 1024:.0f} kilobytes were written in a second"
    )


def _why_disk_still_throttled(lab: Lab, node: str, plan: Plan) -> str:
    return "the disk is still slow" if not _why_disk_not_throttled(lab, node, plan) else ""


def _define_broken_disk_fault(name: str, failure_mode: str, description: str) -> Kind:
    return Kind(
        name,
        Family.DISK,
        f"{description}. Healing kills processes with open files there, checks the file system and remounts it.",
        OnNodeInjector(BrokenDisk, {"how": failure_mode}),
        (_MOUNT_POINT_OPTION,),
        Capability.OWN_DISK,
    )


_MOUNT_POINT_OPTION = Option("directory", RAY_TEMP_DIRECTORY, "the mount point")
KINDS = (
    Kind(
        "disk slow",
        Family.DISK,
        "Limits the throughput of the disk that holds Ray's temp dir.",
        OffNodeInjector(
            inject_hook=lambda lab, node, plan: lab.node(node).slow_disk(int(plan["kilobytes"]) * 1024),
            heal_hook=lambda lab, node, _: lab.node(node).slow_disk(None),
            effective_probe=_why_disk_not_throttled,
            recovered_probe=_why_disk_still_throttled,
            prepare_hook=lambda *_: {"directory": RAY_TEMP_DIRECTORY},
        ),
        (Option("kilobytes", 256, "the limit per second", least=64, most=4096),),
        needs=Capability.OWN_DISK,
    ),
    _define_broken_disk_fault(
        "disk failed", "failed", "Fails every access to the disk of Ray's temp dir with an I/O error"
    ),
    _define_broken_disk_fault(
        "disk read-only", "read-only", "Makes the disk of Ray's temp dir read-only, as after a disk error"
    ),
    Kind(
        "disk full",
        Family.DISK,
        "Fills the node's disk.",
        OnNodeInjector(FullDisk, {"ray": RAY_TEMP_DIRECTORY}, lasts=True),
        (
            Option("directory", "/var/tmp", "a directory on the disk to fill"),  # noqa: S108 - on the node
            Option("leave", 0, "the bytes to leave free", least=0, most=2**40),
        ),
        needs=Capability.DEDICATED_MACHINE,
        at_random=SHORT_RANDOM_INJECTION,
    ),
    Kind(
        "read-only temp dir",
        Family.DISK,
        "Mounts the temp dir read-only; files already open stay writable.",
        OffNodeInjector(
            inject_hook=lambda lab, node, plan: lab.node(node).write_protect(plan["directory"], protect=True),
            heal_hook=lambda lab, node, plan: lab.node(node).write_protect(plan["directory"], protect=False),
            effective_probe=_why_directory_not_read_only,
            recovered_probe=_why_directory_not_writable,
            lasts=False,
        ),
        (Option("directory", "/tmp", "the directory, with everything in it"),),  # noqa: S108 - on the node
        needs=Capability.WRITE_PROTECTION,
    ),
    Kind(
        "unwritable temp dir",
        Family.DISK,
        "Denies the cluster's user write access to the temp dir; existing subdirectories stay writable.",
        TempDirInjector(UnwritableDirectory, lasts=True),
        (Option("directory", RAY_TEMP_DIRECTORY, "the temp dir, created temporarily if missing"),),
    ),
)
