"""Imports a SkyPilot node pool.

Reference: https://docs.skypilot.co/en/latest/reservations/existing-machines.html
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from sage_cluster.config.importers.draft import ConfigData, DraftConfig
from sage_cluster.errors import ConfigError


def import_skypilot_pool(file_name: str, data: Mapping[Any, Any], pool_name: str) -> DraftConfig:
    """Build a draft configuration from a SkyPilot node pool. The pool's first host becomes the head.

    ``pool_name`` selects the pool, and may be empty if the file has only one. Raises ConfigError.
    """
    if pool_name not in data and (pool_name or len(data) > 1):
        raise ConfigError(
            f"has the pools {', '.join(map(str, data))}, but a cluster is imported from one pool",
            where=file_name,
            fix="choose one: sage-cluster config import FILE --pool NAME",
        )
    draft, pool = DraftConfig(), data[pool_name or next(iter(data))]
    if not pool["hosts"] or not isinstance(pool["hosts"], list):
        raise ConfigError("names no hosts", where=file_name, fix="list them below 'hosts:'")
    hosts = [_convert_host(host, draft) for host in pool["hosts"]]
    if not all("host" in host for host in hosts):
        raise ConfigError("has a host without 'ip'", where=file_name, fix="add its address there")
    draft.sections["head"], draft.workers = hosts[0], hosts[1:]
    draft.set("ssh", "user", pool.get("user"), original_setting_name="user")
    draft.set("ssh", "key_path", pool.get("identity_file"), original_setting_name="identity_file")
    draft.record_omitted_keys(pool, {"hosts", "user", "identity_file"})
    return draft


def _convert_host(host: object, draft: DraftConfig) -> ConfigData:
    if not isinstance(host, dict):
        return {"host": str(host)}
    draft.record_omitted_keys(host, {"ip", "user", "identity_file"})
    settings = {"host": host.get("ip"), "user": host.get("user"), "key_path": host.get("identity_file")}
    return {key: value for key, value in settings.items() if value}
