"""Tells which of a lab's machines are in the cluster, which may differ from the roles that the lab gave them."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import NewType

from sage_cluster import ConfigManager
from sage_cluster.errors import ConfigError
from sage_lab.model import Role
from sage_lab.providers import Machine
from sage_lab.providers.static.provider import ExistingMachine

ClusterMachines = NewType("ClusterMachines", list[Machine])
"""A run's machines with their roles in the cluster's configuration. The head is first; non-members are spares."""


class ClusterMembership:
    """Follows the configuration as tests add workers, remove them or move the head.

    ``surplus_hosts`` are the workers of a kept lab that the run did not ask for. They are left out, unless a test adds
    them to the cluster.
    """

    def __init__(self, config: ConfigManager, surplus_hosts: Collection[str] = ()) -> None:
        self._config, self._surplus_hosts = config, surplus_hosts
        self._role_by_host = self._read_roles()

    def assign_roles(self, machines: Sequence[Machine]) -> ClusterMachines:
        """Return the machines with their present roles."""
        with suppress(ConfigError):  # a test may damage the file, and the cluster then keeps its members
            self._role_by_host = self._read_roles()
        assigned = []
        for machine in machines:
            hosts = _list_hosts(machine)
            role: Role = next((self._role_by_host[host] for host in hosts if host in self._role_by_host), "spare")
            if role != "spare" or not any(host in self._surplus_hosts for host in hosts):
                assigned.append(machine if role == machine.role else replace(machine, role=role))
        return ClusterMachines(sorted(assigned, key=lambda machine: machine.role != "head"))

    def _read_roles(self) -> dict[str, Role]:
        workers: dict[str, Role] = {host: "worker" for host, _ in self._config.get_workers_ssh_hosts()}
        return {**workers, str(self._config.get("head.host")): "head"}


def _list_hosts(machine: Machine) -> list[str]:
    """Return the names under which a configuration can list a machine."""
    inventory_hosts = [machine.inventory_entry.host] if isinstance(machine, ExistingMachine) else []
    return [*inventory_hosts, machine.name, machine.cluster_address]
