"""Records which node uses a ``temp_dir``. On a disk that several machines mount, no process table can tell that.

The claim is a symlink, because making one is atomic on every file system, and works on a full disk.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.errors import StartError
from sage_cluster.on_node.session.state_files import get_state_directory
from sage_cluster.on_node.system.ports import CONNECT_TIMEOUT_SECONDS, get_connection_error

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec

CLAIM_NAME = "sage_cluster_node"


def claim(spec: NodeSpec) -> None:
    """Claim the existing ``temp_dir`` for this node. Raises StartError if another machine's node uses it."""
    text = f"{spec['name']} {_identify_machine()} {spec['head_host']} {spec['head_port']}"
    with suppress(OSError):  # the start reports a directory that cannot be written
        for _ in range(2):
            with suppress(FileExistsError):
                os.symlink(text, _get_path(spec))
                return
            check_unclaimed(spec)
            if os.readlink(_get_path(spec)) == text:
                return
            os.unlink(_get_path(spec))


def check_unclaimed(spec: NodeSpec) -> None:
    """Raise StartError if a node on another machine has claimed ``temp_dir``, and its cluster still runs."""
    if not (other := _read_other_claim(spec)):
        return
    name, _, head_host, head_port = other
    if not get_connection_error(head_host, int(head_port), CONNECT_TIMEOUT_SECONDS):
        raise StartError(
            f"the node '{name}' on another machine uses temp_dir {spec['temp_dir']}, so their disk is shared; put "
            f"{{name}} into temp_dir, or delete {_get_path(spec)} if that node no longer uses it"
        )


def is_claimed_by_other(spec: NodeSpec) -> bool:
    return bool(_read_other_claim(spec))


def release(spec: NodeSpec) -> None:
    with suppress(OSError):
        os.unlink(_get_path(spec))


def _read_other_claim(spec: NodeSpec) -> list[str]:
    """Return the parts of the claim, unless it has this node's name or this machine, of which either can change."""
    with suppress(OSError, ValueError):
        name, machine, _, port = parts = os.readlink(_get_path(spec)).split(" ")
        if name != spec["name"] and machine != _identify_machine() and port.isdecimal():
            return parts
    return []


def _identify_machine() -> str:
    return os.path.basename(get_state_directory("")).replace(" ", "-")


def _get_path(spec: NodeSpec) -> str:
    return f"{spec['temp_dir'].rstrip('/')}/{CLAIM_NAME}"
