"""Reports which releases this node has, and which one its Ray runs. Every status imports this, so it stays light."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.environ import (
    CURRENT_LINK_NAME,
    MANIFEST_FILE_NAME,
    PREVIOUS_RELEASE_FILE_NAME,
    get_deploy_dir,
)
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session.sessions import find_session_processes
from sage_cluster.on_node.system.processes import get_environ_value

if TYPE_CHECKING:
    from collections.abc import Sequence

    from sage_cluster.on_node.protocol import NodeSpec, ReleaseInventory


@runs_in("host")
def inventory(spec: NodeSpec) -> ReleaseInventory:
    return read_inventory(spec, find_raylet_environ(spec))


def find_raylet_environ(spec: NodeSpec) -> Sequence[str] | None:
    processes = find_session_processes(spec["temp_dir"])
    return next((process.environ for process in processes if process.role == "raylet"), None)


def read_inventory(spec: NodeSpec, raylet_environ: Sequence[str] | None) -> ReleaseInventory:
    """Return the complete releases in ``sage_home``. ``raylet_environ`` is None if no raylet runs."""
    root, names, current, previous = get_deploy_dir(spec["sage_home"]), [], "", ""
    with suppress(OSError, ValueError):  # a release that cannot be read cannot be run either
        names = sorted(
            name
            for name in os.listdir(f"{root}/releases")
            if name.partition("-")[0].isdigit() and os.path.isfile(f"{root}/releases/{name}/{MANIFEST_FILE_NAME}")
        )
        current = os.path.basename(os.readlink(f"{root}/{CURRENT_LINK_NAME}"))
        with open(f"{root}/releases/{current}/{PREVIOUS_RELEASE_FILE_NAME}", encoding="utf-8") as file:
            previous = file.read()
    return {
        "installed": names,
        "current": current if current in names else "",
        "previous": previous if previous in names else "",
        "running": None if raylet_environ is None else get_running_package(raylet_environ),
    }


def get_running_package(raylet_environ: Sequence[str]) -> str:
    """Return the name of the package that a raylet was started with, or "" if it has none."""
    path = get_environ_value(raylet_environ, "PYTHONPATH")
    match = path and re.search(r"/releases/[0-9]{4,}-([^/:]+)/site(:|$)", path)
    return match[1] if match else ""
