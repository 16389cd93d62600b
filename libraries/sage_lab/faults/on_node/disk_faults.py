"""Faults of the node's disk."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node.as_user import chown_to_cluster_user, describe_errno, run_as_cluster_user
from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect
from sage_lab.faults.on_node.processes import CLUSTER_USER

_MIN_FILLER_CHUNK_BYTES = 4096
_MAX_FILLER_CHUNK_BYTES = 1 << 26
_FREE_SPACE_TOLERANCE_BYTES = 64 * 1024


class FullDisk(Effect):
    """Fills a file system until only the requested number of bytes is free.

    The parameter ``directory`` selects the file system, and ``leave`` is the number of bytes to keep free. The
    parameter ``ray`` is Ray's temporary directory. If ``directory`` is on the root file system and ``ray`` is a mount
    point, both file systems are filled.
    """

    @property
    def _filler_files(self) -> list[Path]:
        """Return the paths of the large files that fill the disks, one for each disk."""
        return [Path(directory, f".sage-fault-{self.fault_id}") for directory in self.plan["places"]]

    def prepare(self) -> dict[str, Any]:
        """Choose the disks to fill. Return a list with one directory per disk, under the key ``places``.

        Healing reuses this list instead of choosing again, because directories and mounts may change in the meantime.
        """
        directory, ray_temp_dir = Path(self.plan["directory"]), Path(self.plan["ray"])
        if not directory.is_dir():
            raise CannotApplyFaultError(f"{directory} is not a directory")
        # Fill no other file system: if /tmp is a tmpfs, filling it takes half of the machine's memory.
        should_fill_ray_disk = ray_temp_dir.is_mount() and _get_device_id(directory) == _get_device_id(Path("/"))
        return {"places": [str(directory), str(ray_temp_dir)] if should_fill_ray_disk else [str(directory)]}

    def apply(self) -> None:
        bytes_to_keep_free = int(self.plan["leave"])
        for path in self._filler_files:
            with path.open("wb") as file:
                chunk_bytes = _MAX_FILLER_CHUNK_BYTES
                while chunk_bytes >= _MIN_FILLER_CHUNK_BYTES:
                    if (
                        bytes_to_keep_free and _get_free_bytes(path.parent) - chunk_bytes < bytes_to_keep_free
                    ) or not _extend_file(file.fileno(), chunk_bytes):
                        chunk_bytes //= 2

    def heal(self) -> None:
        for path in self._filler_files:
            path.unlink(missing_ok=True)

    def why_not_effective(self) -> str:
        """Return why a target disk is not full, or an empty string if all target disks are full.

        A disk is full if it has at most the requested free space, plus a small tolerance. If zero free space was
        requested, a test write by the cluster's user must also fail.
        """
        return next(filter(None, map(self._why_disk_not_full, self._filler_files)), "")

    def why_not_recovered(self) -> str:
        return next((f"{path} is still there" for path in self._filler_files if path.exists()), "")

    def _why_disk_not_full(self, filler_file: Path) -> str:
        """Return why the disk that contains ``filler_file`` is not full, or an empty string if it is."""
        free_bytes = _get_free_bytes(filler_file.parent)
        if free_bytes > int(self.plan["leave"]) + _FREE_SPACE_TOLERANCE_BYTES:
            return f"{free_bytes} bytes are free in {filler_file.parent}"
        error_number = (
            errno.ENOSPC
            if self.plan["leave"]
            else _try_write_and_get_errno(filler_file.with_name(f"{filler_file.name}-probe"))
        )
        # If the user has no write permission there, rely on the free space alone.
        return (
            ""
            if error_number in {errno.ENOSPC, errno.EACCES}
            else f"a write of user {CLUSTER_USER} {describe_errno(error_number)}"
        )


class UnwritableDirectory(Effect):
    """Makes ``directory`` unwritable for the cluster's user. Its subdirectories stay writable."""

    def prepare(self) -> dict[str, Any]:
        path = Path(self.plan["directory"])
        if path.is_dir():
            mode = path.stat().st_mode & 0o7777
            if not mode & 0o222:  # another fault may have done this; healing could then restore the wrong mode
                raise CannotApplyFaultError(f"{path} is unwritable already")
            return {"mode": mode, "made": False}
        if not path.parent.is_dir():
            raise CannotApplyFaultError(f"{path.parent} is not a directory")
        return {"mode": 0o755, "made": True}

    def apply(self) -> None:
        path = Path(self.plan["directory"])
        if self.plan["made"]:
            path.mkdir(exist_ok=True)
            chown_to_cluster_user(path)
        path.chmod(self.plan["mode"] & ~0o222)

    def heal(self) -> None:
        path = Path(self.plan["directory"])
        if not path.is_dir():
            return
        path.chmod(self.plan["mode"])
        if self.plan["made"] and not any(path.iterdir()):
            path.rmdir()

    def why_not_effective(self) -> str:
        """Return why the fault is not in effect, or an empty string if it is.

        The fault is in effect if the directory exists and the cluster's user cannot create a file in it.
        """
        path = Path(self.plan["directory"])
        if not path.is_dir():
            return f"{path} is not there"
        probe_file = path / f".sage-fault-{self.fault_id}"
        try:
            error_number = run_as_cluster_user(probe_file.touch)
        finally:
            probe_file.unlink(missing_ok=True)
        return (
            ""
            if error_number == errno.EACCES
            else f"a new file of user {CLUSTER_USER} in {path} {describe_errno(error_number)}"
        )

    def why_not_recovered(self) -> str:
        path = Path(self.plan["directory"])
        mode = path.stat().st_mode & 0o7777 if path.is_dir() else self.plan["mode"]
        return "" if mode == self.plan["mode"] else f"{path} has mode {mode:o}"


def _get_device_id(path: Path) -> int:
    return path.stat().st_dev


def _get_free_bytes(directory: Path) -> int:
    disk_stats = os.statvfs(directory)
    return disk_stats.f_bavail * disk_stats.f_frsize


def _try_write_and_get_errno(probe_file: Path) -> int:
    """Test whether the cluster's user can still write to a disk, by writing a temporary file.

    The file is large enough for the write to fail on a nearly full disk. Returns 0 on success, or the error number.
    """
    try:
        return run_as_cluster_user(lambda: probe_file.write_bytes(bytes(2 * _FREE_SPACE_TOLERANCE_BYTES)))
    finally:
        probe_file.unlink(missing_ok=True)


def _extend_file(descriptor: int, extra_bytes: int) -> bool:
    """Extend the file by ``extra_bytes`` bytes. Returns False if the disk has no room."""
    try:
        os.posix_fallocate(descriptor, os.fstat(descriptor).st_size, extra_bytes)
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
        return False
    return True
