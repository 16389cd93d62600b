"""Keeps the user's and the system's ssh_config(5) from applying to a lab's nodes.

A `Host head` or `Host *` there is about the user's own machines. In a lab's mount namespace, each of those files is
therefore covered by one that includes it only for other hosts. That works for every program that runs ssh.
"""

from __future__ import annotations

import hashlib
import os
import pwd
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from sage_cli.atomic_file import replace_file
from sage_lab.machine import kernel

SYSTEM_CONFIG_PATH = Path("/etc/ssh/ssh_config")
_COVER_HEADER = b"# Inside a lab, these settings do not apply to the lab's nodes. Edit them outside the lab.\n"
_LOCKED_FLAGS = os.ST_NOSUID | os.ST_NODEV | os.ST_NOEXEC
"""The flags that a remount in a user namespace must repeat. statvfs(3) and mount(2) have the same numbers for them."""


def exempt_hosts(hosts: Iterable[str], lab_directory: Path) -> None:
    """Make ssh ignore its configuration files for these hosts. The calling thread needs its own mount namespace."""
    condition = " ".join(["Host *", *(f"!{host}" for host in hosts)])
    for path in _list_config_paths():
        try:
            while (settings := path.read_bytes()).startswith(_COVER_HEADER):  # that of the lab which was entered before
                kernel.umount(path, kernel.MNT_DETACH)
        except OSError:
            continue  # ssh cannot read it either
        copy = lab_directory / f"ssh_config.{hashlib.sha256(condition.encode() + settings).hexdigest()[:16]}"
        cover = copy.with_name(f"{copy.name}.cover")
        for file, content in ((copy, settings), (cover, _COVER_HEADER + f'{condition}\nInclude "{copy}"\n'.encode())):
            if not file.exists():
                replace_file(file, content, mode=0o600, durable=False)
        kernel.mount(str(cover), path, flags=kernel.MS_BIND)
        # An edit would otherwise go to the cover, and be lost.
        read_only = kernel.MS_REMOUNT | kernel.MS_BIND | kernel.MS_RDONLY
        kernel.mount("none", path, flags=read_only | os.statvfs(path).f_flag & _LOCKED_FLAGS)


def _list_config_paths() -> list[Path]:
    """Return the files that ssh and `sage-cluster` read. Only the latter follows HOME."""
    homes = [os.path.expanduser("~")]  # noqa: PTH111 - never raises
    with suppress(KeyError):
        homes.append(pwd.getpwuid(os.getuid()).pw_dir)
    paths = [*(Path(home, ".ssh/config") for home in homes), SYSTEM_CONFIG_PATH]
    return [path for path in dict.fromkeys(Path(os.path.realpath(one)) for one in paths) if os.path.isfile(path)]  # noqa: PTH113 - never raises
