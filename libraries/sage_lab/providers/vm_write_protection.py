"""Temporarily make a directory read-only on a virtual machine."""

from __future__ import annotations

from sage_lab.errors import LabError
from sage_lab.providers.ssh_access import MachineSshClient

_MOUNT_TIMEOUT_SECONDS = 60.0
_MAKE_READ_ONLY_SCRIPT = """
test -w "$1" || exit 0
mount --rbind "$1" "$1"
mount --make-rprivate "$1"
findmnt --raw --noheadings --output TARGET --submounts "$1" | while read -r at; do
    mount -o remount,bind,ro "$at"
done
"""
_MAKE_WRITABLE_SCRIPT = """
until test -w "$1"; do
    umount --recursive --lazy "$1"
done
"""


def write_protect(connection: MachineSshClient, directory: str, *, protect: bool) -> None:
    """Make a remote directory and its submounts read-only, or undo this if ``protect`` is false.

    The directory is protected with a bind mount. Raises LabError with the command's error output on failure.
    """
    script = _MAKE_READ_ONLY_SCRIPT if protect else _MAKE_WRITABLE_SCRIPT
    result = connection.run(["sh", "-euc", script, "sh", directory], root=True, timeout=_MOUNT_TIMEOUT_SECONDS)
    if result.returncode != 0:
        raise LabError(
            f"{directory} cannot be mounted over itself: {result.stderr.strip()}",
            where=connection.login_settings.node,
            fix="check the mounts with findmnt; a power cycle of the node removes the mount",
        )
