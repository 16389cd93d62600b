"""Determines how long a raylet or GCS may hang before the supervisor kills it: as long as Ray waits for it."""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import dataclass
from typing import Self

from sage_cluster.config.schema import Config
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.on_node.starting.gcs_storage import GCS_RECONNECT_TIMEOUT_ENVIRON
from sage_cluster.on_node.starting.ray_arguments import get_option_value

RECONNECT_SETTING = "gcs_rpc_server_reconnect_timeout_s"
RAY_DEFAULT_BY_SETTING = {
    "health_check_failure_threshold": 5,
    "health_check_period_ms": 3_000,
    "health_check_timeout_ms": 10_000,
    RECONNECT_SETTING: 60,
}
DAMAGE_TIMEOUT_MULTIPLIER = 5


@dataclass(frozen=True)
class HangLimits:
    """The seconds until a fence, for a suspended raylet, a suspended GCS and a lost address."""

    raylet: float
    gcs: float
    address: float

    @property
    def damage(self) -> float:
        """The limit for a node that keeps its work but takes no more. Ray never gives such a node up."""
        return DAMAGE_TIMEOUT_MULTIPLIER * self.raylet

    @classmethod
    def for_config(cls, config: Config) -> Self:
        """Return the limits that ``recovery.hung_after`` sets or, without it, those of the configured Ray."""
        if seconds := config.recovery.hung_after:
            return cls(seconds, seconds, DAMAGE_TIMEOUT_MULTIPLIER * seconds)
        head = get_head_node(config)
        settings = _read_ray_settings(head, head)
        # The GCS pauses for one period between two checks, and each check of a silent raylet times out.
        checks, pause = settings["health_check_failure_threshold"], settings["health_check_period_ms"]
        raylet = (checks * settings["health_check_timeout_ms"] + (checks - 1) * pause) / 1000
        gcs: float = settings[RECONNECT_SETTING]
        if config.recovery.keep_workers:  # the head must be back before its workers give up
            waits = (_read_ray_settings(worker, head)[RECONNECT_SETTING] for worker in get_worker_nodes(config))
            gcs = min([gcs, *(seconds / 2 for seconds in waits)])
        return cls(raylet, gcs, raylet)


def _read_ray_settings(node: RayNode, head: RayNode) -> dict[str, int]:
    """Return Ray's timeouts on a node. The head's ``--system-config`` applies to all nodes, and overrides ``env``."""
    environ = (GCS_RECONNECT_TIMEOUT_ENVIRON if head.spec["gcs_storage"] else {}) | node.spec["env"]
    values: dict[str, str | int] = {
        name: environ[f"RAY_{name}"] for name in RAY_DEFAULT_BY_SETTING if f"RAY_{name}" in environ
    }
    settings = dict(RAY_DEFAULT_BY_SETTING)
    # Ray itself does not start with a value that cannot be read.
    with suppress(ValueError, TypeError):
        values |= json.loads(get_option_value(head.spec["ray_args"], "--system-config") or "{}")
    for name, default in RAY_DEFAULT_BY_SETTING.items():
        with suppress(ValueError, TypeError):
            settings[name] = int(values.get(name, default))
    return settings
