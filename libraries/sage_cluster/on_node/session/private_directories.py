"""Keeps other users out of the default ``temp_dir`` and ``log_dir``.

Ray sets its directories to mode 777 whenever it starts. So the default ``temp_dir`` is a link to a directory below one
of mode 700. Ray still gets the link's path, which keeps its sockets' paths short. `container_files.sh` makes the same
link before it mounts the directory.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.session.sessions import is_owned_by_current_user

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec

PRIVATE_PARENT_SUFFIX = ".private"
GROUP_AND_WORLD_WRITE_BITS = stat.S_IWGRP | stat.S_IWOTH


def hide_temp_dir(temp_dir: str) -> None:
    """Make ``temp_dir`` a link to a private directory, which gets its present content. Raises OSError or StartError.

    A mount point, another link and another user's directory stay as they are.
    """
    parent = f"{temp_dir}{PRIVATE_PARENT_SUFFIX}"
    link_text, target = f"{os.path.basename(parent)}/ray", f"{parent}/ray"
    if os.path.lexists(temp_dir) and (os.lstat(temp_dir).st_uid != os.geteuid() or os.path.ismount(temp_dir)):
        return
    if os.path.islink(temp_dir) and os.readlink(temp_dir) != link_text:
        return
    with suppress(FileExistsError):
        os.mkdir(parent, stat.S_IRWXU)
    if os.path.islink(parent) or os.lstat(parent).st_uid != os.geteuid():
        raise StartError(f"{parent} is not this user's directory; have it removed, or change temp_dir")
    os.chmod(parent, stat.S_IRWXU)
    if os.path.isdir(temp_dir) and not os.path.islink(temp_dir):
        with suppress(OSError):  # if both hold files, neither is given up
            os.rename(temp_dir, target)
    os.makedirs(target, exist_ok=True)
    with suppress(FileExistsError):
        os.symlink(link_text, temp_dir)


def restrict_directory_permissions(temp_dir: str, *, is_private: bool = False) -> None:
    """Remove other users' write access to ``temp_dir``, or with ``is_private`` all their access.

    Ray makes the directory world-writable, which would let anyone replace a session directory in it.
    """
    mode, unwanted_bits = os.stat(temp_dir).st_mode & 0o7777, 0o077 if is_private else GROUP_AND_WORLD_WRITE_BITS
    if mode & unwanted_bits and is_owned_by_current_user(os.path.realpath(temp_dir)):
        os.chmod(temp_dir, mode & ~unwanted_bits)


def hide_saved_logs(spec: NodeSpec) -> None:
    """Make the default ``log_dir`` private, because saved logs and jobs' files keep the modes that Ray gave them."""
    if "log_dir" in spec.get("private_dirs", ()):
        node_dir = os.path.expanduser(spec["log_dir"])
        directories = [os.path.dirname(node_dir)]
        # Outside the home, the parent can be another user's, and an image mounts only the node's directory.
        if not spec["log_dir"].startswith("~"):
            directories.append(node_dir)
        for directory in directories:
            with suppress(OSError):  # a full or read-only disk must not prevent a start or a stop
                os.makedirs(directory, stat.S_IRWXU, exist_ok=True)
                os.chmod(directory, stat.S_IRWXU)
