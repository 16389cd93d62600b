"""Hashes the settings that Ray was started with, so that later configuration changes can be detected."""

from __future__ import annotations

import json
import zlib
from typing import Any

from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.protocol import StartResponse

NODE_SETTING_NAMES = (
    *("ray_command", "python_path", "conda_env", "setup_commands", "bind_host", "ray_args", "env"),
    *("num_cpus", "num_gpus", "memory", "object_store_memory", "resources", "labels"),
)
HEAD_SETTING_NAMES = ("head_port", "ray_client_server_port", "dashboard", "dashboard_host", "dashboard_port")


def compute_settings_fingerprint(node: RayNode) -> str:
    """Return a string with a short hash of each of the node's start settings.

    Each hash has 16 bits. That is enough to detect a change, but too short to reveal a secret in ``env``.
    """
    spec: Any = node.spec
    settings = {key: spec[key] for key in (*NODE_SETTING_NAMES, *(HEAD_SETTING_NAMES if node.role == "head" else ()))}
    settings |= {"keep_workers": spec["gcs_storage"], "auth_token_path": node.auth_token_path is not None}
    if node.role == "head":
        settings["keepalive"] = spec.get("keepalive")
    digests = {key: zlib.crc32(json.dumps(value, sort_keys=True).encode()) & 0xFFFF for key, value in settings.items()}
    return ",".join(f"{key}:{digest:x}" for key, digest in digests.items())


def find_changed_settings(node: RayNode, fingerprint_at_start: str) -> list[str]:
    """Return the names of the settings that have changed since Ray was started on the node."""
    old_digests, new_digests = (
        dict(part.partition(":")[::2] for part in fingerprint.split(","))
        for fingerprint in (fingerprint_at_start, compute_settings_fingerprint(node))
    )
    return [key for key, digest in new_digests.items() if old_digests.get(key, digest) != digest]


def uses_current_settings(node: RayNode, start_result: StartResponse) -> bool:
    """Return whether ``start_result`` shows that Ray is running with the node's current settings."""
    return not find_changed_settings(node, start_result.get("fingerprint", ""))
