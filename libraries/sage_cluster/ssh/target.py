"""A node's SSH address. It is separate from the connection, so that reading a configuration needs no paramiko."""

from __future__ import annotations

from dataclasses import dataclass

from sage_cluster.config.schema import SshConfig
from sage_cluster.config.workers import SSH_PORT


def known_name(host: str, port: int) -> str:
    """A host's name in a known hosts file; other ports than 22 are part of it (sshd(8), known_hosts format)."""
    return host if port == SSH_PORT else f"[{host}]:{port}"


@dataclass(frozen=True)
class Target:
    """A node's SSH address, with its user and key if they differ from the defaults.

    Several nodes may share an address. Each has its name in ``node``, and its own connections.
    """

    host: str
    port: int = 22
    user: str | None = None
    key_path: str | None = None
    node: str = ""

    def __str__(self) -> str:
        return known_name(self.host, self.port)


def settings_for(target: Target, settings: SshConfig) -> SshConfig:
    """The settings with the target's own user and key, where it has them."""
    own = {"user": target.user, "key_path": target.key_path}
    return settings.model_copy(update={key: value for key, value in own.items() if value})
