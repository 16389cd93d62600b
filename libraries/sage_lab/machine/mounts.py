"""Unmount the file systems that a lab has mounted."""

from __future__ import annotations

from pathlib import Path

from sage_cli.waiting import Deadline
from sage_lab.ledger import register_undo_handler
from sage_lab.machine import kernel
from sage_lab.waiting import retry_while_busy

_UNMOUNT_TIMEOUT_SECONDS = 5.0


@register_undo_handler(
    "mount", is_owned_by_lab=lambda lab, target: ".." not in target.split("/") and Path(target).is_relative_to(lab)
)
def unmount(target: str) -> bool:
    """Unmount everything that is mounted at the target, retrying for a few seconds if a mount is busy."""
    mount_point = Path(target)
    was_mounted = mount_point in kernel.list_mount_points()

    def unmount_all() -> None:
        while mount_point in kernel.list_mount_points():
            kernel.umount(mount_point)

    retry_while_busy(unmount_all, Deadline(_UNMOUNT_TIMEOUT_SECONDS))
    return was_mounted
