"""Finds a Ray that still runs in the first release's default directory."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from sage_cluster.on_node.sessions import is_own, session_processes

if TYPE_CHECKING:
    from typing import Any, TypeVar

    from sage_cluster.on_node.protocol import NodeSpec

    Spec = TypeVar("Spec", bound=NodeSpec)

CONFIGURED = "configured_temp_dir"
"""Specification key that holds the configured ``temp_dir`` after it was replaced."""


def with_directory_in_use(spec: Spec) -> Spec:
    """Replace ``temp_dir`` by ``former_temp_dir`` while the latter holds a session, running or crashed.

    A stop removes that session, so the next start uses the configured directory. May be applied again, later.
    """
    configured: Any = {**spec, "temp_dir": spec.get(CONFIGURED, spec["temp_dir"])}
    resolved: Any = {**configured, CONFIGURED: configured["temp_dir"], "temp_dir": _directory(configured)}
    return resolved  # type: ignore[no-any-return]  # the same keys


def _directory(spec: NodeSpec) -> str:
    former = spec.get("former_temp_dir")
    if not former or not is_own(f"{former}/session_latest") or os.path.lexists(f"{spec['temp_dir']}/session_latest"):
        return spec["temp_dir"]
    raylet = next((process for process in session_processes(former) if process.role == "raylet"), None)
    if raylet and not any(is_node(text.partition("=")[2], spec) for text in raylet.argv if "--node-name=" in text):
        return spec["temp_dir"]
    gcs_address = raylet.gcs_address if raylet else _last_gcs_address(former)
    return former if gcs_address.endswith(f":{spec['head_port']}") else spec["temp_dir"]


def is_node(name: str, spec: NodeSpec) -> bool:
    """Whether Ray's name of a node means this one. The first release added the SSH port where a host had two."""
    return spec["name"] in (name, name.rpartition(":")[0])


def _last_gcs_address(directory: str) -> str:
    try:
        with open(f"{directory}/ray_current_cluster") as file:
            return file.read().strip()
    except (OSError, ValueError):
        return ""
