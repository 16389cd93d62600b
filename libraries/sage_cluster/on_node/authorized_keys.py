"""Adds and revokes the public key of a supervisor on the head. Every other line of the file stays as it is."""

from __future__ import annotations

import fcntl
import os
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_files import replace_private
from sage_cluster.on_node.errors import CannotError

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import Changed, KeySpec

PATH = "~/.ssh/authorized_keys"
OPTIONS = "restrict,pty"
"""No forwarding. A terminal is needed where a login script reads its input."""


class KeysError(CannotError):
    """The file of authorised SSH keys cannot be changed on this node."""


def authorize(spec: KeySpec) -> Changed:
    """Remove the keys with the comments to ``revoke``, and add the ``key``, if there is one. Raises KeysError."""
    path = os.path.realpath(os.path.expanduser(PATH))
    try:
        os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
        with open(f"{os.path.dirname(path)}/.sage-cluster.lock", "a") as lock:  # nodes may share a home
            fcntl.flock(lock, fcntl.LOCK_EX)
            before = _lines(path)
            new = [f"{OPTIONS} {spec['key']}"] if spec["key"] else []
            kept = [line for line in before if line in new or line.rpartition(" ")[2] not in spec["revoke"]]
            after = [*kept, *(line for line in new if line not in kept)]
            if after != before:
                replace_private(path, "".join(f"{line}\n" for line in after))
    except OSError as error:
        raise KeysError(f"{path} cannot be changed: {error.strerror}; correct that, then try again") from error
    return {"changed": after != before}


def _lines(path: str) -> list[str]:
    try:
        with open(path, "rb") as file:
            return [line.removesuffix(b"\n").decode(errors="surrogateescape") for line in file]
    except FileNotFoundError:
        return []
