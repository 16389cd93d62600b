"""Faults of a separately mounted disk.

The disk either fails, or its file system becomes read-only, as it would after a disk error.
"""

from __future__ import annotations

import errno
import fcntl
import os
import subprocess
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node.as_user import describe_errno
from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect

_EXT4_IOC_SHUTDOWN = 0x8004587D
"""The ioctl request that makes an ext4 file system behave as if its disk had been removed."""
_EXT4_SHUTDOWN_NO_FLUSH_FLAG = 2
_ERRNO_BY_FAILURE_MODE = {"failed": errno.EIO, "read-only": errno.EROFS}


class BrokenDisk(Effect):
    """Breaks the disk that is mounted at ``directory``.

    The parameter ``how`` selects the failure: ``failed`` causes I/O errors, and ``read-only`` rejects writes.
    """

    def prepare(self) -> dict[str, Any]:
        """Check that the directory is the mount point of an ext4 disk, and record its device and options."""
        mount = _find_mount(self.plan["directory"])
        if mount is None:
            raise CannotApplyFaultError(
                f"{self.plan['directory']} is not a mount point: the node has no disk of its own there"
            )
        file_system_type, device, options = mount
        if file_system_type != "ext4" or not device.startswith("/dev/"):
            raise CannotApplyFaultError(
                f"{self.plan['directory']} has {file_system_type} on {device}, ext4 on a disk is needed"
            )
        return {"device": device, "options": options}

    def apply(self) -> None:
        """Make the kernel treat the file system as if its disk had failed."""
        if self.plan["how"] == "failed":
            descriptor = os.open(self.plan["directory"], os.O_RDONLY)
            try:
                fcntl.ioctl(descriptor, _EXT4_IOC_SHUTDOWN, _EXT4_SHUTDOWN_NO_FLUSH_FLAG.to_bytes(4, "little"))
            finally:
                os.close(descriptor)
            return
        _run_command("mount", "-o", "remount,errors=remount-ro", self.plan["directory"])
        error_trigger_file = Path("/sys/fs/ext4") / Path(self.plan["device"]).name / "trigger_fs_error"
        error_trigger_file.write_text(f"sage-fault-{self.fault_id}", encoding="utf-8")

    def heal(self) -> None:
        """If the disk is still broken, kill the processes that use it, run e2fsck and remount it.

        Raises CannotApplyFaultError when the file system cannot be repaired.
        """
        if not self.why_not_recovered():
            return
        if _find_mount(self.plan["directory"]):
            # fuser exits with 1 if no process uses the disk.
            subprocess.run(["fuser", "-k", "-M", "-m", self.plan["directory"]], capture_output=True, check=False)
            _run_command("umount", self.plan["directory"])
        fsck_result = subprocess.run(
            ["e2fsck", "-fy", self.plan["device"]], capture_output=True, text=True, check=False
        )
        if fsck_result.returncode > 1:  # 1 means that errors were corrected
            raise CannotApplyFaultError(
                f"e2fsck ended with {fsck_result.returncode}: {fsck_result.stdout.strip()[-500:]}"
            )
        _run_command("mount", self.plan["device"], self.plan["directory"], "-o", self.plan["options"])

    def why_not_effective(self) -> str:
        error_number = self._try_write_and_get_errno()
        return (
            ""
            if error_number == _ERRNO_BY_FAILURE_MODE[self.plan["how"]]
            else f"a new file {describe_errno(error_number)}"
        )

    def why_not_recovered(self) -> str:
        mount = _find_mount(self.plan["directory"])
        if mount is None:
            return f"nothing is mounted at {self.plan['directory']}"
        error_number = self._try_write_and_get_errno()
        return f"a new file {describe_errno(error_number)}" if error_number else ""

    def _try_write_and_get_errno(self) -> int:
        probe_file = Path(self.plan["directory"]) / f".sage-fault-{self.fault_id}"
        try:
            probe_file.touch()
            probe_file.unlink()
        except OSError as error:
            return error.errno or errno.EIO
        return 0


def _find_mount(directory: str) -> tuple[str, str, str] | None:
    """Return the type, device and mount options of the topmost file system mounted on ``directory``.

    Returns None if the directory is not a mount point.
    """
    mount = None
    for line in Path("/proc/self/mountinfo").read_text(encoding="utf-8").splitlines():
        mount_fields, _, file_system_fields = line.partition(" - ")
        if mount_fields.split()[4] == directory:
            file_system_type, device = file_system_fields.split()[:2]
            mount = (file_system_type, device, mount_fields.split()[5])
    return mount


def _run_command(*argv: str) -> None:
    result = subprocess.run(argv, capture_output=True, text=True, check=False)
    if result.returncode:
        raise CannotApplyFaultError(f"{' '.join(argv)} ended with {result.returncode}: {result.stderr.strip()}")
