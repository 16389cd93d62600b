"""Uses existing machines as a lab. Nothing is created or installed, and the machines outlive the lab."""

from __future__ import annotations

import json
import logging
import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sage_lab import files
from sage_lab.errors import LabError, MachineError, NodeStateError
from sage_lab.inventory import Inventory, InventoryMachine
from sage_lab.model import LOOPBACK_ADDRESS, Completed, LabNode, NodeHealth
from sage_lab.progress import ProgressCallback, report_step
from sage_lab.providers import Capability, Machine, Provider, free_networks, sshd
from sage_lab.providers.ssh_access import MachineSshClient, SshLoginSettings
from sage_lab.providers.static import check, exposure, own_directories
from sage_lab.topology import Topology

UNSUPPORTED_REASON_BY_CAPABILITY: Mapping[Capability, str] = {
    Capability.POWER: "it needs the machine's hypervisor, or its power switch, which the lab does not have",
    Capability.FREEZE: "it needs the machine's hypervisor, which the lab does not have",
    Capability.UNPLUG: "it needs the machine's hypervisor, or access to its cable",
    Capability.PROCESS_LIMIT: "it needs the machine's hypervisor: from inside, the limit could not be lifted again",
    Capability.WRITE_PROTECTION: "it needs the machine's hypervisor: the lab mounts nothing on existing machines",
    Capability.CLOCK: "it needs the machine's hypervisor: the lab sets only the clocks of its own machines",
    Capability.RESET: "it needs the machine's hypervisor, or access to its reset button",
    Capability.OWN_KERNEL: "it needs the machine's hypervisor to recover from a panic",
    Capability.OWN_DISK: "it needs the machine's hypervisor, and a disk that only the lab uses",
    Capability.SNAPSHOT: "it needs the machine's hypervisor",
    Capability.OTHER_RAY: "the lab installs nothing on machines that it did not make",
    Capability.SSH_SERVER: "it would break the SSH server by which the lab itself reaches the machine",
    Capability.CLUSTER_LINK: "it needs a control_address for each machine, and a cluster link named cluster0",
    Capability.DEDICATED_MACHINE: "it affects all users of a machine; if the lab is the only one, "
    "write 'dedicated: true' in the inventory",
}
_MACHINE_FACTS_FILE_NAME = "machines.json"
_CLUSTER_INTERFACE = "cluster0"
_RESOURCE_QUERY_TIMEOUT_SECONDS = 10.0

log = logging.getLogger(__name__)


class StaticProvider(Provider):
    """A provider that uses the existing machines listed in an inventory."""

    name = "static"
    lifetime = "own"
    acceleration = "existing machines"
    reasons = UNSUPPORTED_REASON_BY_CAPABILITY
    machines: tuple[ExistingMachine, ...]

    def __init__(self, lab: str, directory: Path, inventory: Inventory) -> None:
        super().__init__(lab, directory)
        self._inventory = inventory
        self.machines = tuple(
            ExistingMachine(
                **vars(_make_lab_node(machine)),
                provider=self,
                inventory_entry=machine,
                is_dedicated=inventory.dedicated,
                connection=MachineSshClient(_make_ssh_settings(machine, inventory)),
                tunnel_connection=MachineSshClient(_make_ssh_settings(machine, inventory)),
            )
            for machine in inventory.machines
        )

    def get_build_settings(self) -> Mapping[str, Any]:
        return {"addresses": [[node.cluster_address, node.control_address] for node in self.machines]}

    def build(self, report: ProgressCallback) -> None:
        """Check the machines without changing them, and write the lab's configuration files.

        Raises one MachineError that lists all problems.
        """
        with report_step(report, f"{len(self.machines)} machines checked"):
            facts_by_machine = check.check_machines(
                self._inventory, {machine.name: machine.connection for machine in self.machines}
            )
        (self.directory / _MACHINE_FACTS_FILE_NAME).write_text(json.dumps(facts_by_machine) + "\n", encoding="utf-8")
        node_defaults = (
            {"temp_dir": files.RAY_TEMP_DIRECTORY}
            if self._inventory.dedicated
            else own_directories.make_own_settings(self.directory)
        )
        files.write_static_lab_configs(self.directory, self._inventory, node_defaults)
        head = self.machines[0]
        for warning in exposure.collect_head_warnings(head, head.connection, self.directory / "config.yaml"):
            log.warning("lab %s: %s", self.lab, warning)

    def collect_warnings(self) -> list[str]:
        return exposure.collect_config_warnings(self.directory / "config.yaml")

    def acquire_privileges(self) -> None:
        """Do nothing, because managing existing machines over SSH needs no local privileges."""

    def enter_lab_network(self) -> None:
        """Do nothing, because existing machines are reachable without entering a network namespace."""

    def estimate_cpu_contention(self) -> float:
        return 1

    def get_advice_for_adding_nodes(self, topology: Topology, nodes: Sequence[str]) -> str:  # noqa: ARG002
        return f"add {', '.join(nodes)} to the inventory"

    def controller_address(self) -> str:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp_socket:
            udp_socket.connect((self.machines[0].cluster_address, 9))  # sends nothing: only a route is chosen
            return str(udp_socket.getsockname()[0])

    def unsupported_reason(self, capability: Capability) -> str:
        if capability is Capability.CLUSTER_LINK and self._has_separate_cluster_network():
            return ""
        if capability is Capability.DEDICATED_MACHINE and self._inventory.dedicated:
            return ""
        return super().unsupported_reason(capability)

    def _has_separate_cluster_network(self) -> bool:
        """Return whether the machines have a separate cluster network into which faults can be injected.

        This requires a separate control address and an interface named ``cluster0`` on every machine.
        """
        facts_by_machine = free_networks.load_saved_settings(self.directory / _MACHINE_FACTS_FILE_NAME)
        has_separate_control_address = all(node.control_address != node.cluster_address for node in self.machines)
        return (
            bool(facts_by_machine)
            and has_separate_control_address
            and all(_CLUSTER_INTERFACE in facts_by_machine[node.name]["links"] for node in self.machines)
        )


@dataclass(frozen=True, kw_only=True)
class ExistingMachine(Machine):
    """A machine of the inventory, controlled over SSH."""

    provider: StaticProvider = field(repr=False, compare=False)
    inventory_entry: InventoryMachine = field(repr=False, compare=False)
    is_dedicated: bool = field(repr=False, compare=False)
    connection: MachineSshClient = field(repr=False, compare=False)
    tunnel_connection: MachineSshClient = field(repr=False, compare=False)
    """A separate SSH connection for tunnels.

    A request that times out in a tunnel causes a reconnect, which would abort commands on a shared connection.
    """

    @property
    def python(self) -> str:
        return self.inventory_entry.python

    @property
    def own_ray_directories(self) -> tuple[str, ...] | None:
        if self.is_dedicated:
            return None
        return own_directories.read_ray_directories(self.provider.directory / "config.yaml", self.inventory_entry)

    @property
    def sage_home(self) -> str:
        if self.is_dedicated:
            return super().sage_home
        return own_directories.make_own_settings(self.provider.directory)["sage_home"]

    def _run(self, argv: Sequence[str], *, user: str, timeout: float, stdin: str | None) -> Completed:
        """Run a command as root or as the machine's SSH user.

        ``user="sage"`` is an alias for the SSH user, whatever that user's real name is.
        """
        if user not in {"root", "sage", self.inventory_entry.user}:
            raise LabError(
                f"no user {user!r} on the nodes", where=self.name, fix=f"use root or {self.inventory_entry.user}"
            )
        return self.connection.run(argv, root=user == "root", timeout=timeout, stdin=stdin)

    def start_connected(self, argv: Sequence[str]) -> socket.socket:
        return self.connection.start_connected(argv)

    def connect(self, port: int, *, host: str = LOOPBACK_ADDRESS, timeout: float = 10.0) -> socket.socket:
        tunnel = self.tunnel_connection.open_tunnel(host, port)
        tunnel.settimeout(timeout)
        return tunnel

    def disconnect(self) -> None:
        self.tunnel_connection.close()

    def health(self) -> NodeHealth:
        """Query the machine's health over SSH. The state is ``unknown`` if the machine does not respond."""
        is_reachable = sshd.is_reachable(
            self.provider.call_in_lab_network, self, timeout=self.provider.get_ssh_banner_timeout()
        )
        try:
            usage = self.connection.read_memory_and_disk_usage(
                timeout=self.provider.scale_timeout(_RESOURCE_QUERY_TIMEOUT_SECONDS)
            )
        except (NodeStateError, MachineError):
            return NodeHealth.of(self, state="unknown", ssh=is_reachable, plugged=is_reachable)
        return NodeHealth.of(self, state="running", ssh=is_reachable, plugged=is_reachable, **usage)


def _make_lab_node(machine: InventoryMachine) -> LabNode:
    cluster_address = _resolve_host(machine.name, machine.host)
    control_address = (
        _resolve_host(machine.name, machine.control_address) if machine.control_address else cluster_address
    )
    return LabNode(machine.name, machine.role, control_address, cluster_address, machine.port)


def _resolve_host(machine_name: str, host: str) -> str:
    try:
        addresses = socket.getaddrinfo(host, None, socket.AF_INET, socket.SOCK_STREAM)
    except OSError as error:
        raise MachineError(
            f"the host {host!r} does not resolve: {error.strerror}",
            where=machine_name,
            fix="write its address as 'host' in the inventory, or correct the name",
        ) from error
    return str(addresses[0][4][0])


def _make_ssh_settings(machine: InventoryMachine, inventory: Inventory) -> SshLoginSettings:
    return SshLoginSettings(
        node=machine.name,
        address=machine.control_address or machine.host,
        port=machine.port,
        user=machine.user,
        key=machine.key,
        known_hosts=inventory.known_hosts,
        become=machine.become,
    )
