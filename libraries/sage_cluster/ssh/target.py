"""The SSH address of a node. This module is separate so that loading a configuration does not import paramiko."""

from __future__ import annotations

from dataclasses import dataclass

from sage_cluster.config.schema import SshConfig
from sage_cluster.config.workers import DEFAULT_SSH_PORT


def format_known_hosts_name(host: str, port: int) -> str:
    """Format a host name as in a known_hosts file: ``host`` for port 22, otherwise ``[host]:port``."""
    return host if port == DEFAULT_SSH_PORT else f"[{host}]:{port}"


@dataclass(frozen=True)
class Target:
    """A node's SSH address, with optional overrides for the user and key.

    Several nodes may share an address. ``node``, the node's name, keeps their targets distinct, so that each node gets
    its own connection.
    """

    host: str
    port: int = 22
    user: str | None = None
    key_path: str | None = None
    node: str = ""

    def __str__(self) -> str:
        return format_known_hosts_name(self.host, self.port)


def apply_target_overrides(target: Target, settings: SshConfig) -> SshConfig:
    """Return a copy of ``settings`` with the target's user and key path applied, if they are set."""
    overrides = {"user": target.user, "key_path": target.key_path}
    return settings.model_copy(update={key: value for key, value in overrides.items() if value})
