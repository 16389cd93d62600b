"""Adds and removes the supervisor's public SSH key in authorized_keys. All other lines are left unchanged."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record.cluster_files import write_private_file_atomically
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.system.file_lock import lock_exclusively

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import AuthorizedKeysSpec, ChangeResponse

AUTHORIZED_KEYS_PATH = "~/.ssh/authorized_keys"
AUTHORIZED_KEY_OPTIONS = "restrict,pty"
"""The key's options: forbid forwarding, but allow a terminal, which is needed if a login script reads stdin."""


class AuthorizedKeysError(CannotError):
    """The authorized_keys file on this node cannot be changed."""


@runs_in("host")
def authorize(spec: AuthorizedKeysSpec) -> ChangeResponse:
    """Add and remove public keys in this user's authorized_keys file.

    ``spec["key"]`` is added unless it is empty. Any other key is removed if its comment is listed in
    ``spec["revoke"]``. Raises AuthorizedKeysError if the file cannot be changed.
    """
    path = os.path.realpath(os.path.expanduser(AUTHORIZED_KEYS_PATH))
    try:
        os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
        with open(f"{os.path.dirname(path)}/.sage-cluster.lock", "a") as lock_file:  # nodes may share a home
            lock_exclusively(lock_file)
            old_lines = _read_lines(path)
            lines_to_add = [f"{AUTHORIZED_KEY_OPTIONS} {spec['key']}"] if spec["key"] else []
            retained_lines = [
                line for line in old_lines if line in lines_to_add or line.rpartition(" ")[2] not in spec["revoke"]
            ]
            new_lines = [*retained_lines, *(line for line in lines_to_add if line not in retained_lines)]
            if new_lines != old_lines:
                write_private_file_atomically(path, "".join(f"{line}\n" for line in new_lines))
    except OSError as error:
        raise AuthorizedKeysError(
            f"{path} cannot be changed: {error.strerror}; correct that, then try again"
        ) from error
    return {"changed": new_lines != old_lines}


def _read_lines(path: str) -> list[str]:
    try:
        with open(path, "rb") as file:
            return [line.removesuffix(b"\n").decode(errors="surrogateescape") for line in file]
    except FileNotFoundError:
        return []
