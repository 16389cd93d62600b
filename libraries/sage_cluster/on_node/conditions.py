"""What keeps this node from running tasks although its raylet answers, and what is likely to do so soon."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.log_limits import large_log_warnings
from sage_cluster.on_node.ray_arguments import argument

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec
    from sage_cluster.on_node.sessions import Process

FILES_MISSING = "files missing"
"""The health of such a raylet."""
SHARED_MEMORY = "/dev/shm"  # noqa: S108 - where Ray keeps its object store
LOW_BYTES = 200_000_000
LOW_SHARE = 0.05
"""With less of the disk free, Ray refuses to spill objects."""


def has_lost_files(raylet: Process) -> bool:
    """Whether a socket or the log directory of a raylet was deleted, so that no new task or driver can start.

    A raylet that is still starting has not bound its sockets yet, and has lost nothing.
    """
    socket = raylet.options.get("--raylet-socket-name", "")
    needed = (socket, raylet.options.get("--store-socket-name"), raylet.options.get("--log-dir"))
    if not socket or not any(map(_is_missing, filter(None, needed))):
        return False
    with suppress(OSError), open(f"/proc/{raylet.pid}/net/unix", errors="replace") as bound:
        return any(line.endswith(f" {socket}\n") for line in bound)
    return False


def _is_missing(path: str) -> bool:
    try:
        os.stat(path)
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def disk_space(directory: str) -> tuple[int, int]:
    """The free and the total bytes of the disk on which a directory is, or would be."""
    names = directory.split("/")
    for end in range(len(names), 0, -1):
        with suppress(FileNotFoundError, NotADirectoryError, PermissionError):
            space = os.statvfs("/".join(names[:end]) or "/")
            return space.f_bavail * space.f_frsize, space.f_blocks * space.f_frsize
    return 0, 0


def warnings_of(spec: NodeSpec, raylet: Process | None) -> list[str]:
    """Of the disk, and of the object store of the raylet that runs or, without one, would be started."""
    found = []
    directory = raylet.options.get("--temp-dir", spec["temp_dir"]) if raylet else spec["temp_dir"]
    free, total = disk_space(directory)
    if total and free < max(LOW_BYTES, LOW_SHARE * total):
        found.append(
            f"the disk of temp_dir {directory} is nearly full: {free / 1e6:.0f} MB of {total / 1e6:.0f} MB are "
            "free, and Ray cannot spill objects or write logs for long; make room"
        )
    if raylet and (logs := raylet.options.get("--log-dir")):
        found += large_log_warnings(logs, spec["log_limits"]["max_bytes"] if "log_limits" in spec else None, total)
    room = disk_space(SHARED_MEMORY)
    if raylet:
        is_on_disk = raylet.options.get("--plasma-directory", SHARED_MEMORY) != SHARED_MEMORY
    else:
        is_on_disk = (spec["object_store_memory"] or 0) > room[0]
    if is_on_disk and argument(spec["ray_args"], "--plasma-directory") is None:
        found.append(
            f"the object store falls back to the disk, which is slow, as {SHARED_MEMORY} has only "
            f"{room[1] / 1e6:.0f} MB; enlarge it, or lower object_store_memory"
        )
    return found
