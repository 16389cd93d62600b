"""Configures gRPC keepalive pings, which let Ray's processes detect that a peer machine has lost power.

A Ray server rejects a client with "too many pings" if the client's ping interval is shorter than the server's. All
processes therefore get the same interval from the head's system config. Environment variables are not used, because
they could differ between processes.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

from sage_cluster.on_node.starting.ray_arguments import get_option_value

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

SYSTEM_CONFIG_OPTION = "--system-config"
KEEPALIVE_INTERVAL_KEY = "grpc_client_keepalive_time_ms"


def build_keepalive_arguments(
    interval_seconds: float | None, ray_args: Sequence[str], environ: Mapping[str, str]
) -> list[str]:
    """Return the extra `ray start` arguments that set the gRPC keepalive interval to ``interval_seconds``.

    Append the result to the head's ``ray_args``. The user's own keepalive settings take precedence.
    """
    if not interval_seconds or _has_user_keepalive_interval(ray_args, environ):
        return []
    keepalive_settings = {KEEPALIVE_INTERVAL_KEY: round(interval_seconds * 1000)}
    try:
        user_system_config = json.loads(get_option_value(ray_args, SYSTEM_CONFIG_OPTION) or "{}")
        return [f"{SYSTEM_CONFIG_OPTION}={json.dumps({**keepalive_settings, **user_system_config})}"]
    except (ValueError, TypeError):
        return []  # Ray reports the malformed option


def _has_user_keepalive_interval(ray_args: Sequence[str], environ: Mapping[str, str]) -> bool:
    return f"RAY_{KEEPALIVE_INTERVAL_KEY}" in environ or KEEPALIVE_INTERVAL_KEY in (
        get_option_value(ray_args, SYSTEM_CONFIG_OPTION) or ""
    )
