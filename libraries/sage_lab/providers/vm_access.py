"""SSH connections to virtual machines, as root and as the cluster's user."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path

from sage_lab import files
from sage_lab.errors import LabError, ProvisionError
from sage_lab.model import LabNode
from sage_lab.providers.guest_load import Probe, probe_run_queue
from sage_lab.providers.ssh_access import MachineSshClient, SshLoginSettings

MANAGEMENT_SSH_PORT = 9922
"""The port of the SSH server through which the lab manages a machine.

The port is unusual so that it does not collide with servers started by test suites.
"""
_COMMAND_TIMEOUT_SECONDS = 120.0
_LOGIN_TIMEOUT_SECONDS = 60.0


class VmConnectionPool:
    """The SSH connections to all virtual machines of a lab.

    ``root_login`` is a dictionary with the SSH ``user`` and ``key`` that give root access. If the machines run a second
    SSH server for management, ``management_port`` is its port. ``root_command_prefix`` is prepended to every command
    that runs as root.
    """

    def __init__(
        self,
        lab_directory: Path,
        root_login: Mapping[str, str],
        management_port: int | None = None,
        root_command_prefix: tuple[str, ...] = (),
    ) -> None:
        self._lab_directory = lab_directory
        self._root_login = root_login
        self._management_port = management_port
        self._root_command_prefix = root_command_prefix
        self._connections: dict[tuple[str, str], MachineSshClient] = {}

    def get_connection(self, node: LabNode, user: str) -> MachineSshClient:
        """Return the SSH connection to a node for ``user``.

        Raises LabError unless ``user`` is ``root`` or the cluster's user, ``sage``.
        """
        if user not in {"root", files.CLUSTER_USER}:
            raise LabError(f"no user {user!r} on the nodes", where=node.name, fix=f"use root or {files.CLUSTER_USER}")
        if (node.name, user) not in self._connections:
            is_root = user == "root"
            self._connections[node.name, user] = MachineSshClient(
                SshLoginSettings(
                    node=node.name,
                    address=node.control_address,
                    port=self._management_port or node.port,
                    user=self._root_login["user"] if is_root else files.CLUSTER_USER,
                    key=self._root_login["key"] if is_root else str(self._lab_directory / "keys" / files.CLUSTER_USER),
                    known_hosts=str(self._lab_directory / "known_hosts"),
                    become="sudo" if is_root else "none",
                    timeout=_LOGIN_TIMEOUT_SECONDS,
                    root_command_prefix=self._root_command_prefix,
                )
            )
        return self._connections[node.name, user]

    def make_load_probes(self, nodes: Sequence[LabNode]) -> list[Probe]:
        """Return a probe of each node's run queue. Each logs in by itself, so that its retries delay no command."""
        if not self._management_port:  # under the cluster's SSH server, the probe would look like a test's leftover
            return []
        logins = [self.get_connection(node, "root").login_settings for node in nodes]
        return [partial(probe_run_queue, MachineSshClient(login)) for login in logins]

    def add_known_hosts(self, nodes: Sequence[LabNode], host_keys: Sequence[str]) -> None:
        """Add the nodes' SSH host keys to the lab's known_hosts file.

        ``host_keys`` holds the public key of each node's management SSH server, in the same order as ``nodes``.
        """
        with (self._lab_directory / "known_hosts").open("a", encoding="utf-8") as known_hosts:
            for node, host_key in zip(nodes, host_keys, strict=True):
                known_hosts.write(
                    f"[{node.control_address}]:{self._management_port} {' '.join(host_key.split()[:2])}\n"
                )

    def close(self) -> None:
        """Close all connections; the next command opens them again."""
        for connection in self._connections.values():
            connection.close()

    def check_logins(self, node: LabNode) -> None:
        """Check that root and the cluster's user can both log in to a node.

        Raises ProvisionError if a command runs as the wrong user. Errors from ``MachineSshClient.run`` are propagated.
        """
        for user in ("root", files.CLUSTER_USER):
            result = self.get_connection(node, user).run(
                ["id", "-un"], root=user == "root", timeout=_COMMAND_TIMEOUT_SECONDS
            )
            if result.stdout.strip() != user:
                raise ProvisionError(
                    f"a command of {user} runs as {result.stdout.strip()!r}: {result.stderr.strip()}",
                    where=node.name,
                    fix=f"see {self._lab_directory / 'vagrant.log'}",
                )
