"""Runs nodes as virtual machines with Vagrant, libvirt and the project's Vagrantfile."""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import shutil
import socket
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, ClassVar

import yaml

from sage_cli.data import get_bundled_path
from sage_lab import files
from sage_lab.errors import CommandTimeoutError, MachineError, NodeNotReadyError, NodeStateError
from sage_lab.ledger import Ledger
from sage_lab.machine import commands, user_namespace
from sage_lab.machine.namespaces import call_on_host
from sage_lab.migration import migrate_machine_settings
from sage_lab.model import CONTROLLER_LAST_OCTET, Completed, LabNode, NodeHealth, list_topology_nodes
from sage_lab.progress import ProgressCallback, report_step
from sage_lab.providers import Capability, Machine, Provider, free_networks, sshd
from sage_lab.providers.guest_load import Probe
from sage_lab.providers.ssh_access import MachineSshClient
from sage_lab.providers.vagrant import box, console_log, libvirt
from sage_lab.providers.vagrant.acceleration import DRIVER_DISPLAY_NAMES, select_libvirt_driver
from sage_lab.providers.vagrant.networks import ROLES as NETWORK_ROLES
from sage_lab.providers.vagrant.settings import make_cluster_mac_address
from sage_lab.providers.vm_access import VmConnectionPool
from sage_lab.providers.vm_write_protection import write_protect
from sage_lab.topology import Topology
from sage_lab.vagrant_project import VagrantProject

if TYPE_CHECKING:
    from sage_lab.providers.vagrant.command import VagrantClient

BOOT_BATCH_SIZE = 2 * (os.cpu_count() or 1)
"""The number of machines to boot in parallel.

Two machines can share each CPU, because a booting machine spends half its time waiting for Vagrant or the network.
"""
_GUEST_PYTHON_PREFIX = "/opt/sage"
_BOOT_TIMEOUT_BY_DRIVER = {"kvm": 300.0, "qemu": 1200.0}
"""Maps each libvirt driver to the timeout, in seconds, for booting and provisioning one machine."""
_SSH_READY_TIMEOUT_BY_DRIVER = {"kvm": 60.0, "qemu": 600.0}
"""Maps each libvirt driver to the seconds to wait for a machine's SSH server after power-on."""
_SSH_BANNER_TIMEOUT_BY_DRIVER = {"kvm": 2.0, "qemu": 20.0}
"""Maps each libvirt driver to the seconds to wait for a running machine's SSH banner."""
_HEALTH_TO_BANNER_TIMEOUT_RATIO = 5
"""The timeout of a health query, as a multiple of the banner timeout."""
_SET_CLOCK_TIMEOUT_SECONDS = 60.0
_RAY_DISK_DEVICE = "vdb"
_CONSOLE_DIRECTORY_NAME = "console"


class VagrantProvider(Provider):
    """A provider that runs nodes as Vagrant virtual machines.

    Subnets and addresses are chosen when the lab is built.
    """

    name = "vagrant"
    reasons: ClassVar[Mapping[Capability, str]] = {
        Capability.PROCESS_LIMIT: "the process limit of a virtual machine cannot be set from outside",
        Capability.OTHER_RAY: "the machines can run only the Ray release from their box or provisioning",
    }
    machines_per_cpu = 2  # under emulation, Ray's timers use much CPU even on an idle node
    machines: tuple[VirtualMachine, ...]

    def __init__(self, lab: str, directory: Path, topology: Topology) -> None:
        super().__init__(lab, directory)
        self._topology = topology
        self.project = VagrantProject(directory / "vagrant")
        saved_settings = free_networks.load_saved_settings(directory / free_networks.SAVED_SETTINGS_FILE_NAME)
        self._apply_settings(migrate_machine_settings(saved_settings))

    def get_build_settings(self) -> Mapping[str, Any]:
        """Return $SAGE_BOX, $SAGE_ACCELERATION and a digest of the Vagrantfile and the provisioning scripts."""
        environment_settings = {key: os.environ.get(key, "") for key in ("SAGE_BOX", "SAGE_ACCELERATION")}
        source_files = [
            get_bundled_path("Vagrantfile"),
            *sorted(get_bundled_path("provision/box/machine").glob("*.sh")),
        ]
        return {
            **environment_settings,
            "sources": hashlib.sha256(b"".join(file.read_bytes() for file in source_files)).hexdigest(),
        }

    def prepare(self, report: ProgressCallback) -> None:
        """Start libvirt's storage pool, and build the Vagrant box if needed.

        Call this before entering the lab's user namespace. Building a box needs several UIDs, and that namespace has
        only one.
        """
        libvirt.start_storage_pool(libvirt.get_requested_pool())
        if os.environ.get("SAGE_ACCELERATION"):
            select_libvirt_driver(report)  # refuse now, not after minutes of building
        box.get_or_build_box(report)

    def acquire_privileges(self) -> None:
        """Make this process root, in a user namespace if necessary. Raises LabError on failure.

        Root is needed to mount the lab's hosts file on /etc/hosts, so that node names resolve.
        """
        user_namespace.become_root(self.directory.parent, call_on_host)

    def collect_log_files(self) -> list[Path]:
        """Return the paths of the Vagrant, serial console and libvirt logs. Only root can read the libvirt logs."""
        libvirt_logs = [libvirt.QEMU_LOG_DIRECTORY / f"{machine.domain.name}.log" for machine in self.machines]
        return [
            *super().collect_log_files(),
            *(self.get_console_log_path(machine.name) for machine in self.machines),
            *libvirt_logs,
        ]

    def unsupported_reason(self, capability: Capability) -> str:
        if (
            capability is Capability.SSH_SERVER
            and "login" in self._saved_settings
            and not self._saved_settings["lab_port"]
        ):
            return "an earlier release built these machines, without a management SSH server"
        return super().unsupported_reason(capability)

    def build(self, report: ProgressCallback) -> None:
        """Start the machines in batches, and wait until each is reachable over SSH. Raises LabError on failure."""
        self._save_settings({"driver": select_libvirt_driver(report)})
        (self.directory / "topology.yaml").write_text(yaml.safe_dump(self._topology.as_dict()), encoding="utf-8")
        self._record_libvirt_resources_in_ledger()
        vagrant = self._make_vagrant_client()
        vagrant.on_output_line = lambda line: _report_vagrant_progress(line, report)
        for batch_start in range(0, len(self.machines), BOOT_BATCH_SIZE):
            batch_node_names = [node.name for node in self.machines[batch_start : batch_start + BOOT_BATCH_SIZE]]
            with report_step(report, f"{', '.join(batch_node_names)} up"):
                vagrant.start_machines(
                    batch_node_names,
                    timeout=_BOOT_TIMEOUT_BY_DRIVER[self._saved_settings["driver"]] * len(batch_node_names),
                )
        self._connect_to_machines(report)

    def controller_address(self) -> str:
        return f"{self._saved_settings['cluster']}.{CONTROLLER_LAST_OCTET}"

    def make_load_probes(self) -> list[Probe]:
        """Probe each machine inside, and from the host: an emulated machine cannot see what the host withholds."""
        host_probes = [machine.domain.probe_cpu_delay for machine in self.machines]
        return [*self.connection_pool.make_load_probes(self.machines), *host_probes]

    def save_snapshot(self, name: str) -> None:
        """Pause all machines, take a snapshot of each, and resume them."""
        for machine in self.machines:
            machine.freeze()
        try:
            self._for_each_machine(lambda machine: machine.domain.save_snapshot(name))
        finally:
            self._resume_all_machines()
        self._for_each_machine(self.sync_clock_with_host)

    def restore_snapshot(self, name: str) -> None:
        self._for_each_machine(lambda machine: machine.domain.restore_snapshot(name))
        self._resume_all_machines()
        self.connection_pool.close()
        self.wait_for_ssh(self.machines)
        self._for_each_machine(self.sync_clock_with_host)

    def wait_for_ssh(self, nodes: Sequence[LabNode]) -> None:
        """Wait until these nodes answer over SSH. Raises NodeNotReadyError."""
        sshd.wait_until_reachable(
            self.call_in_lab_network, nodes, timeout=self._get_timeout_for_driver(_SSH_READY_TIMEOUT_BY_DRIVER)
        )

    def get_ssh_banner_timeout(self) -> float:
        return self._get_timeout_for_driver(_SSH_BANNER_TIMEOUT_BY_DRIVER)

    def get_console_log_path(self, node: str) -> Path:
        default_path = (
            self.directory
            / _CONSOLE_DIRECTORY_NAME
            / f"{libvirt.make_domain_or_network_name(self.lab, node)}.console.log"
        )
        return Path(self._saved_settings.get("consoles", {}).get(node, default_path))

    def sync_clock_with_host(self, machine: VirtualMachine) -> None:
        """Set a machine's clock to the host's time. This is needed because the clock stops while a VM is paused."""
        connection = self.connection_pool.get_connection(machine, "root")
        guest_time = connection.run(["date", "+%s.%N"], root=True, timeout=_SET_CLOCK_TIMEOUT_SECONDS).stdout
        seconds_behind = time.time() - float(guest_time)
        # Shift the clock by an offset, so that the command's start-up delay does not affect the result.
        connection.run(["date", f"--set={seconds_behind:+.3f} seconds"], root=True, timeout=_SET_CLOCK_TIMEOUT_SECONDS)

    def _get_timeout_for_driver(self, timeout_by_driver: Mapping[str, float]) -> float:
        """Return the timeout in seconds for this lab's libvirt driver, ``kvm`` or ``qemu``.

        The result is the larger of two values: the driver's entry in ``timeout_by_driver``, and the ``kvm`` entry
        multiplied by the lab's slowdown factor. The second value matters because even KVM can be slow inside another
        virtual machine.
        """
        return max(timeout_by_driver[self._saved_settings["driver"]], self.scale_timeout(timeout_by_driver["kvm"]))

    def _resume_all_machines(self) -> None:
        for machine in self.machines:
            machine.domain.thaw()

    def _for_each_machine(self, action: Callable[[VirtualMachine], None]) -> None:
        with ThreadPoolExecutor(max_workers=len(self.machines)) as pool:
            list(pool.map(action, self.machines))

    def _record_libvirt_resources_in_ledger(self) -> None:
        """Record the networks and machines that Vagrant will create, so that they can be cleaned up later.

        Cleanup runs in reverse order. The networks are recorded first so that they are removed after the machines.
        """
        domains = [libvirt.make_domain_or_network_name(self.lab, node.name) for node in self.machines]
        networks = [libvirt.make_domain_or_network_name(self.lab, network_name) for network_name in NETWORK_ROLES]
        libvirt.require_unused_names(domains, networks, libvirt.get_requested_pool())
        for kind, names in (("libvirt-network", networks), ("libvirt-domain", domains)):
            for name in names:
                Ledger(self.directory).record(kind, name)

    def _connect_to_machines(self, report: ProgressCallback) -> None:
        """Discover the machines that Vagrant started, write the lab's files, and check that SSH logins work.

        Raises LabError on failure.
        """
        with report_step(report, "addresses and host keys read"):
            self._discover_machines()
        with report_step(report, "all nodes answer over SSH"):
            self.wait_for_ssh(self.machines)
            self._for_each_machine(self.connection_pool.check_logins)

    def _discover_machines(self) -> None:
        """Discover each machine's control address and host key, and write the lab's files."""
        settings = self.project.read_settings()
        key_path = self.directory / "keys" / files.CLUSTER_USER
        key_path.parent.mkdir(mode=0o700, exist_ok=True)
        for suffix in ("", ".pub"):
            shutil.copy(self.project.key_path.with_suffix(suffix), key_path.with_suffix(suffix))
        self._save_settings(
            {
                **{name: settings[name] for name in ("driver", "control", "cluster", "lab_port")},
                "addresses": {node.name: node.domain.get_dhcp_address(settings["control"]) for node in self.machines},
                "numbers": {machine["name"]: machine["number"] for machine in settings["machines"]},
                "consoles": {machine["name"]: machine["console"] for machine in settings["machines"]},
                "login": {"user": "root", "key": str(key_path)},
            }
        )
        host_keys = [self._scan_host_key(node) for node in self.machines]
        files.write_lab_config_files(
            self.directory,
            self.machines,
            host_keys,
            controller_addresses=files.make_controller_addresses(
                self._saved_settings["control"], self._saved_settings["cluster"]
            ),
            python_prefix=_GUEST_PYTHON_PREFIX,
        )
        self.connection_pool.add_known_hosts(self.machines, host_keys)

    def _scan_host_key(self, node: LabNode) -> str:
        """Fetch a node's SSH host key with ssh-keyscan.

        The key is read from the separate SSH server through which the lab manages the node. Raises NodeNotReadyError if
        provisioning has not started that server yet.
        """
        scan_command = [
            "ssh-keyscan",
            "-T",
            "30",
            "-t",
            "ed25519",
            "-p",
            str(self._saved_settings["lab_port"]),
            node.control_address,
        ]
        lines = commands.run_unchecked(scan_command).stdout.splitlines() if node.control_address else []
        if not (host_keys := [line.partition(" ")[2] for line in lines if " ssh-ed25519 " in line]):
            raise NodeNotReadyError(
                "the machine runs, but has not finished its boot or its provisioning",
                where=f"{node.name}, {self.get_console_log_path(node.name)}",
                fix=self.get_start_command(),
            )
        return host_keys[0]

    def _save_settings(self, settings: dict[str, Any]) -> None:
        (self.directory / free_networks.SAVED_SETTINGS_FILE_NAME).write_text(
            json.dumps(settings, indent=1) + "\n", encoding="utf-8"
        )
        self._apply_settings(settings)

    def _apply_settings(self, settings: dict[str, Any]) -> None:
        self._saved_settings = settings
        self.acceleration = DRIVER_DISPLAY_NAMES.get(settings.get("driver", ""), "")
        self.connection_pool = VmConnectionPool(self.directory, settings.get("login", {}), settings.get("lab_port"))
        self.machines = tuple(
            VirtualMachine(
                **vars(node), provider=self, domain=libvirt.Domain(self.lab, node.name, make_cluster_mac_address(node))
            )
            for node in map(self._with_saved_addresses, list_topology_nodes(self._topology))
        )

    def _with_saved_addresses(self, node: LabNode) -> LabNode:
        if "addresses" not in self._saved_settings:
            return node
        control_address = self._saved_settings["addresses"].get(node.name, node.control_address)
        last_octet = self._saved_settings["numbers"].get(node.name, node.number)  # an earlier spare may not exist
        return replace(
            node, control_address=control_address, cluster_address=f"{self._saved_settings['cluster']}.{last_octet}"
        )

    def _make_vagrant_client(self) -> VagrantClient:
        # python-vagrant warns on import when Vagrant is missing.
        from sage_lab.providers.vagrant.command import VagrantClient  # noqa: PLC0415

        environment = {
            "SAGE_LAB": self.lab,
            "SAGE_LAB_TOPOLOGY": str(self.directory / "topology.yaml"),
            "SAGE_ACCELERATION": self._saved_settings["driver"],
            "SAGE_PYTHON": sys.executable,
            "SAGE_CONSOLE": str(self.directory / _CONSOLE_DIRECTORY_NAME),
            # Keep Vagrant's locks and machine state in the lab's directory, so that they are removed with it.
            "VAGRANT_DOTFILE_PATH": str(self.project.state_directory),
        }
        return VagrantClient(get_bundled_path(), environment, self.directory / "vagrant.log")


@dataclass(frozen=True, kw_only=True)
class VirtualMachine(Machine):
    """A virtual machine that is controlled through libvirt and over SSH."""

    provider: VagrantProvider = field(repr=False, compare=False)
    domain: libvirt.Domain = field(repr=False, compare=False)

    @property
    def python(self) -> str:
        """The path of the node's Python interpreter, which is part of the box or installed during provisioning."""
        return f"{_GUEST_PYTHON_PREFIX}/bin/python"

    def _run(self, argv: Sequence[str], *, user: str, timeout: float, stdin: str | None) -> Completed:
        return self._get_connection(user).run(argv, root=user == "root", timeout=timeout, stdin=stdin)

    def start_connected(self, argv: Sequence[str]) -> socket.socket:
        return self._get_connection("root").start_connected(argv)

    def _get_connection(self, user: str) -> MachineSshClient:
        if (state := self.domain.read_state()) != "running":
            raise NodeStateError(f"the node is {state}", where=self.name, fix="power it on, or thaw it, first")
        return self.provider.connection_pool.get_connection(self, user)

    def health(self) -> NodeHealth:
        """Return the machine's health.

        The power state comes from libvirt. If the machine is running, its memory and disk usage are queried over SSH.
        """
        state, is_reachable, usage = self.domain.read_state(), False, {}
        timeout = self.provider.get_ssh_banner_timeout()
        if state == "running" and sshd.is_reachable(self.provider.call_in_lab_network, self, timeout=timeout):
            # A server that sent its banner may still hang or reject the key.
            with contextlib.suppress(NodeStateError, CommandTimeoutError, MachineError):
                usage = self.provider.connection_pool.get_connection(
                    self, files.CLUSTER_USER
                ).read_memory_and_disk_usage(timeout=_HEALTH_TO_BANNER_TIMEOUT_RATIO * timeout)
                is_reachable = True
        return NodeHealth.of(
            self,
            state=self.domain.read_state(),
            ssh=is_reachable,
            plugged=self.domain.is_cluster_link_connected(),
            **usage,
        )

    def power_off(self) -> None:
        self.domain.power_off()

    def power_on(self) -> None:
        """Power the machine on, and wait for its SSH server."""
        self.domain.power_on()
        self.provider.wait_for_ssh([self])

    def unplug(self) -> None:
        self.domain.set_cluster_link_state(plugged=False)

    def plug(self) -> None:
        self.domain.set_cluster_link_state(plugged=True)

    def freeze(self) -> None:
        self.domain.freeze()

    def thaw(self) -> None:
        """Resume the machine and correct its clock."""
        was_paused = self.domain.read_state() == "paused"
        self.domain.thaw()
        if was_paused:
            self.provider.sync_clock_with_host(self)

    def write_protect(self, directory: str, *, protect: bool) -> None:
        write_protect(self.provider.connection_pool.get_connection(self, "root"), directory, protect=protect)

    def reset(self) -> None:
        self.domain.reset()
        self.provider.wait_for_ssh([self])

    def console(self) -> str:
        return console_log.read(self.provider.get_console_log_path(self.name))

    def slow_disk(self, most: int | None) -> None:
        self.domain.throttle_disk(_RAY_DISK_DEVICE, most)


def _report_vagrant_progress(line: str, report: ProgressCallback) -> None:
    """Pass a line of Vagrant's output to ``report`` if it is a progress message."""
    machine, _, message = line.removeprefix("==> ").partition(": ")
    if line.startswith("==> ") and message.startswith(("Creating domain", "Waiting for SSH", "Machine booted")):
        report(f"{machine}: {message}")
