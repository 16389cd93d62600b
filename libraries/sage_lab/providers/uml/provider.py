"""Run lab nodes with User Mode Linux. Each node's kernel is a host process in an otherwise empty container."""

from __future__ import annotations

import json
import os
import shutil
import socket
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar

from sage_cli.data import get_bundled_path
from sage_lab import files
from sage_lab.errors import LabError, NodeNotReadyError
from sage_lab.machine import box_scripts, capabilities, cgroups, commands, user_namespace
from sage_lab.machine.namespaces import call_on_host, runs_in_host_namespaces
from sage_lab.model import Completed, LabNode
from sage_lab.progress import ProgressCallback, report_step
from sage_lab.providers import Capability, Provider, sshd
from sage_lab.providers.container import runc
from sage_lab.providers.container.network import make_mac_address
from sage_lab.providers.container.provider import ContainerMachine, ContainerProvider
from sage_lab.providers.guest_load import Probe
from sage_lab.providers.uml.kernel import (
    DISK_IMAGE_NAME,
    KERNEL_ENV_VAR,
    KERNEL_PATH_IN_CONTAINER,
    KERNEL_PROCESS_UID,
    TUN_DEVICE,
    are_kernel_and_disk_built,
    get_image_cache_directory,
    get_kernel_path,
    get_kernel_rootfs_directory,
    get_kernel_setup_advice,
    get_machine_owner_uid,
    get_tun_access_advice,
    list_kernel_mounts,
    try_booting_kernel,
)
from sage_lab.providers.uml.network import TapNetwork
from sage_lab.providers.uml.runtime import RootlessRuntime
from sage_lab.providers.vm_access import MANAGEMENT_SSH_PORT, VmConnectionPool
from sage_lab.providers.vm_write_protection import write_protect
from sage_lab.topology import MIB, Topology

_GUEST_PYTHON_PREFIX = "/opt/sage"
_RAY_DISK_DEVICE = "/dev/ubdb"
_CLUSTER_SSHD_CGROUP = "ssh.service"
"""The cgroup in the guest that contains all processes started through the cluster's SSH server."""
_JOIN_CGROUP_COMMAND_PREFIX = (
    *("sh", "-c", 'test ! -w "$0" || echo $$ >"$0"; exec "$@"'),
    f"/sys/fs/cgroup/system.slice/{_CLUSTER_SSHD_CGROUP}/cgroup.procs",
)
"""A command prefix that moves a command into the cgroup of the cluster's processes.

That cgroup's limits then apply to the lab's commands, but not to the management SSH server that starts them.
"""
_UML_MEMORY_OVERHEAD_BYTES = 512 * MIB
"""The memory overhead of the kernel process and its open files, on top of the guest's memory."""
_MAX_CONSOLE_TAIL_CHARS = 2000
"""The number of trailing console characters to show when a machine does not boot."""
_BOOT_TIMEOUT_PER_NODE_SECONDS = 15.0
"""The boot timeout per machine, in seconds. It allows for many machines that share two CPUs."""


class UmlProvider(ContainerProvider):
    """A provider that runs each node as a User Mode Linux machine.

    Each machine runs in a container that holds only its kernel, disks and tap devices.
    """

    name = "uml"
    reasons: ClassVar[Mapping[Capability, str]] = {
        Capability.SNAPSHOT: "User Mode Linux cannot save its memory; reboot instead, which takes seconds",
        Capability.OTHER_RAY: "the machines can run only the Ray release in their box",
    }
    keeps_unsynced_writes = False
    acceleration = "User Mode Linux"
    machines_per_cpu = 2  # system calls are slow, so Ray's timers use much CPU even on an idle node
    boot_timeout: ClassVar[float] = 180.0
    network_class = TapNetwork
    install_ray_release = Provider.install_ray_release  # unsupported: the guests share no host directory

    def __init__(self, lab: str, directory: Path, topology: Topology) -> None:
        super().__init__(lab, directory, topology)
        self.kernel_directory, self.base_disk_path = (
            get_kernel_rootfs_directory(),
            get_image_cache_directory() / DISK_IMAGE_NAME,
        )
        if not user_namespace.is_real_root():
            self.runtime = RootlessRuntime(lab, directory, self.ledger)
        ssh_login_settings = {"user": "root", "key": str(directory / "keys" / files.CLUSTER_USER)}
        self.connection_pool = VmConnectionPool(
            directory, ssh_login_settings, MANAGEMENT_SSH_PORT, _JOIN_CGROUP_COMMAND_PREFIX
        )

    def get_cpu_wait_seconds(self) -> float:
        return cgroups.read_cpu_stall_seconds(self._cgroup_name)

    def make_load_probes(self) -> list[Probe]:
        return self.connection_pool.make_load_probes(self.machines)

    def get_build_settings(self) -> Mapping[str, Any]:
        kernel_and_disk_paths = (get_kernel_path(), self.base_disk_path)
        return {path.name: path.stat().st_mtime_ns if path.exists() else 0 for path in kernel_and_disk_paths}

    def describe_missing_files(self) -> str:
        """Return an error message if the kernel or the base disk image is missing, or an empty string otherwise."""
        missing_files = [file_name for file_name, mtime in self.get_build_settings().items() if not mtime]
        return f"there is no {' and no '.join(missing_files)}" if missing_files else ""

    def prepare(self, report: ProgressCallback) -> None:
        """Build the kernel and the base disk unless they already exist. Raises HostCommandError."""
        if user_namespace.is_real_root():  # fails before a build that takes minutes
            self.acquire_privileges()
        if not are_kernel_and_disk_built():
            report("building the kernel and the disk from Debian's packages, once; it takes a few minutes")
            script = get_bundled_path("provision/uml/prepare.sh")
            box_scripts.run(
                script, directory=self.base_disk_path.parent, report=report, failure_advice="fix the errors above"
            )

    def build(self, report: ProgressCallback) -> None:
        """Create all machines and wait until each is reachable over SSH. Raises LabError on failure."""
        if problem := self.describe_missing_files():
            raise LabError(problem, where=str(get_image_cache_directory()), fix=get_kernel_setup_advice())
        if os.environ.get(KERNEL_ENV_VAR):
            can_boot, boot_message = try_booting_kernel()
            if not can_boot:
                raise LabError(boot_message, where=KERNEL_ENV_VAR, fix=get_kernel_setup_advice())
        if tun_access_advice := get_tun_access_advice():
            raise LabError(
                "this user cannot create tap devices, which the machines need for their network",
                where=str(TUN_DEVICE),
                fix=tun_access_advice,
            )
        cgroups.create_lab_cgroup(self._cgroup_name, self.ledger)
        with report_step(report, "keys made"):
            user_public_key, host_keys = self.create_ssh_keys()
        files.write_lab_config_files(self.directory, self.machines, host_keys, python_prefix=_GUEST_PYTHON_PREFIX)
        self.connection_pool.add_known_hosts(self.machines, host_keys)
        with report_step(report, "network created"):
            self.network.build(self.machines)
        with report_step(report, f"{len(self.machines)} machines powered on"):
            spec_template = self.runtime.get_spec_template(self.layers.get_bundle_directory("template"))
            for node in self.machines:
                self._write_machine_files(node, user_public_key, spec_template)
            self.start_all_containers()
        with report_step(report, "all machines answer over SSH"):
            self._wait_for_all_machines()

    @property
    def lab_boot_timeout(self) -> float:
        """The timeout, in seconds, for all machines to boot in parallel and answer over SSH."""
        return max(self.boot_timeout, _BOOT_TIMEOUT_PER_NODE_SECONDS * len(self.machines))

    def acquire_privileges(self) -> None:
        """Become root, in a user namespace if necessary. Raises LabError if that is not possible."""
        user_namespace.become_root(self.directory.parent, call_on_host)
        capabilities.require_capabilities("this kind of lab")

    def get_machine_directory(self, node: LabNode) -> Path:
        """Return the host directory with a node's disks and settings. The node's container mounts it at /machine."""
        return self.directory / "machines" / node.name

    def _wait_for_all_machines(self) -> None:
        try:
            sshd.wait_until_reachable(self.call_in_lab_network, self.machines, timeout=self.lab_boot_timeout)
        except NodeNotReadyError as error:  # quote the console now: it is removed with the lab
            machine = next(node for node in self.machines if error.where.startswith(f"{node.name},"))
            error.add_note(f"the end of its console:\n{machine.console()[-_MAX_CONSOLE_TAIL_CHARS:]}")
            raise

    def _make_machine(self, node: LabNode) -> UmlMachine:
        return UmlMachine(**vars(node), provider=self)

    def _write_machine_files(self, node: LabNode, authorized_key: str, spec_template: dict[str, Any]) -> None:
        directory = self.get_machine_directory(node)
        shutil.copytree(get_bundled_path("provision/node"), directory / "steps")
        shutil.copy(get_bundled_path("provision/box/machine/40-lab-sshd.sh"), directory / "steps")
        shutil.copy(get_bundled_path("provision/uml/start.sh"), directory)
        shutil.copy(self.directory / "hosts", directory)
        for key in (self.directory / "keys" / node.name).iterdir():
            shutil.copy(key, directory)
        settings = {
            "SAGE_NAME": node.name,
            "SAGE_CONTROL_ADDRESS": node.control_address,
            "SAGE_CLUSTER_ADDRESS": node.cluster_address,
            "SAGE_LAB_LISTEN": f"{node.control_address}:{MANAGEMENT_SSH_PORT}",
            "SAGE_SHARED_MEMORY": self.topology.shared_memory,
            "SAGE_USER": files.CLUSTER_USER,
            "SAGE_UID": 2000,
            "SAGE_AUTHORIZED_KEY": authorized_key,
            "SAGE_ENVIRONMENT": _GUEST_PYTHON_PREFIX,
        }
        (directory / "settings").write_text("".join(f"{key}='{value}'\n" for key, value in settings.items()))
        ray_disk_path = directory / "ray.img"
        with ray_disk_path.open("wb") as file:
            file.truncate(self.topology.disk)
        commands.run(["mke2fs", "-q", "-t", "ext4", "-L", "sage-ray", "-m", "0", str(ray_disk_path)])
        for path in [directory, *directory.rglob("*")]:
            os.chown(path, get_machine_owner_uid(), get_machine_owner_uid())
        bundle_directory = self.layers.get_bundle_directory(node.name)
        bundle_directory.mkdir(parents=True)
        (bundle_directory / "config.json").write_text(
            json.dumps(self.build_oci_spec(node, spec_template), indent=1), encoding="utf-8"
        )

    def build_oci_spec(self, node: LabNode, template: dict[str, Any]) -> dict[str, Any]:
        """Return the OCI specification of the container that runs a node's kernel.

        The container is unprivileged and cannot see the host's files.
        """
        tun_device = {"type": "c", "major": 10, "minor": 200}
        # The guest's memory is a file in this tmpfs, whose default size is only half of the host's memory.
        size_option = f"size={self.topology.memory + _UML_MEMORY_OVERHEAD_BYTES}"
        tmpfs_mount = {"type": "tmpfs", "source": "tmpfs", "options": ["nosuid", "nodev", "mode=1777", size_option]}
        return {
            **template,
            "process": {
                "terminal": False,
                "user": {"uid": KERNEL_PROCESS_UID, "gid": KERNEL_PROCESS_UID},
                "args": self._build_kernel_command(node),
                "env": ["PATH=/usr/bin", "HOME=/tmp", "TMPDIR=/tmp"],
                "cwd": "/",
                "capabilities": {},
                "noNewPrivileges": True,
            },
            "root": {"path": str(self.kernel_directory), "readonly": True},
            "hostname": node.name,
            "mounts": [
                {"destination": "/proc", "type": "proc", "source": "proc"},
                {"destination": "/dev", "type": "tmpfs", "source": "tmpfs", "options": ["nosuid", "mode=755"]},
                {"destination": "/tmp", **tmpfs_mount},  # noqa: S108 - the container's own
                {
                    "destination": "/machine",
                    "type": "bind",
                    "source": str(self.get_machine_directory(node)),
                    "options": ["bind"],
                },
                runc.make_read_only_mount_spec(self.base_disk_path, Path("/box/disk")),
                *(runc.make_read_only_mount_spec(source, target) for source, target in list_kernel_mounts()),
            ],
            "linux": {
                "namespaces": [
                    *({"type": kind} for kind in ("pid", "mount", "uts", "ipc")),
                    {"type": "network", "path": str(self.network.bridge_namespace_path)},
                ],
                "cgroupsPath": f"/{self.runtime.get_cgroup_name(node.name)}",
                "devices": [{"path": "/dev/net/tun", **tun_device, "fileMode": 0o666, "uid": 0, "gid": 0}],
                "resources": {
                    "devices": [{"allow": False, "access": "rwm"}, {"allow": True, **tun_device, "access": "rw"}],
                    "memory": {"limit": self.topology.memory + _UML_MEMORY_OVERHEAD_BYTES},
                    **self._build_cpu_shares_spec(node),
                },
            },
        }

    def _build_cpu_shares_spec(self, node: LabNode) -> dict[str, Any]:
        """Return OCI settings that give the head extra CPU time, or an empty dict for other nodes.

        If the host has enough CPUs for the lab, the dict is empty for the head too. Otherwise, the head gets as many
        CPU shares as all other machines together, because it runs several times as many processes as a worker. With
        only a worker's share, the head becomes so overloaded that it stops answering over SSH.
        """
        head, *other_machines = self.machines
        if node.name != head.name or len(self.machines) <= self.machines_per_cpu * (os.cpu_count() or 1):
            return {}
        return {"cpu": {"shares": len(other_machines) * cgroups.CPU_SHARES_PER_PROCESS}}

    def _build_kernel_command(self, node: LabNode) -> list[str]:
        network_arguments = [
            f"vec{index}:transport=tap,ifname={network_name}-{node.number},depth=128,gro=1,"
            f"mac={make_mac_address(network_name, node.number)}"
            for index, network_name in enumerate(("control", "cluster"))
        ]
        return [
            "/usr/bin/tini",
            "--",
            KERNEL_PATH_IN_CONTAINER,
            "seccomp=on",
            f"mem={self.topology.memory // MIB}M",
            "ubd0=/machine/root.cow,/box/disk",
            "ubd1=/machine/ray.img",
            "root=/dev/ubda",
            "rw",
            "con=null",
            "con0=null,fd:1",
            *network_arguments,
            "net.ifnames=0",
            "init=/bin/sh",
            "--",
            "-c",
            '"mount -t hostfs -o /machine none /mnt && exec /bin/sh /mnt/start.sh"',
        ]


@dataclass(frozen=True, kw_only=True)
class UmlMachine(ContainerMachine):
    """A User Mode Linux machine. It is controlled through its container and a management SSH server in the guest."""

    provider: UmlProvider = field(repr=False, compare=False)

    @property
    def python(self) -> str:
        return f"{_GUEST_PYTHON_PREFIX}/bin/python"

    @property
    def filtered_at(self) -> str:
        """The name of the bridge port on the host at which the lab filters this node's packets.

        The rules cannot be installed on the node, because the User Mode Linux kernel cannot filter IP packets.
        """
        return f"cluster-{self.number}"

    @runs_in_host_namespaces
    def _run(self, argv: Sequence[str], *, user: str, timeout: float, stdin: str | None) -> Completed:
        self._require_state("running", "run a command")
        connection = self.provider.connection_pool.get_connection(self, user)
        return self.provider.call_in_lab_network(
            lambda: connection.run(argv, root=user == "root", timeout=timeout, stdin=stdin)
        )

    @runs_in_host_namespaces
    def start_connected(self, argv: Sequence[str]) -> socket.socket:
        self._require_state("running", "run a command")
        connection = self.provider.connection_pool.get_connection(self, "root")
        return self.provider.call_in_lab_network(lambda: connection.start_connected(argv))

    @runs_in_host_namespaces
    def write_protect(self, directory: str, *, protect: bool) -> None:
        connection = self.provider.connection_pool.get_connection(self, "root")
        self.provider.call_in_lab_network(lambda: write_protect(connection, directory, protect=protect))

    def limit_processes(self, most: int | None) -> None:
        self._set_unit_limits(_CLUSTER_SSHD_CGROUP, f"TasksMax={most or self.provider.topology.processes}")

    def reset(self) -> None:
        self.power_off()
        self.power_on()

    @runs_in_host_namespaces
    def console(self) -> str:
        """Return the node's serial console output from all boots, oldest first."""
        boot_logs = (
            path.read_text(encoding="utf-8", errors="replace") for path in self._console_log_paths if path.exists()
        )
        return "".join(boot_logs)

    def slow_disk(self, most: int | None) -> None:
        """Throttle the disk that holds Ray's temporary directory.

        ``most`` is the limit in bytes per second. Pass None to remove the limit. The limit applies to the guest's
        system.slice, and therefore to all commands started over SSH. Raises LabError on failure.
        """
        device_bandwidth_limit = f"{_RAY_DISK_DEVICE} {most}" if most else ""
        self._set_unit_limits(
            "system.slice",
            f"IOReadBandwidthMax={device_bandwidth_limit}",
            f"IOWriteBandwidthMax={device_bandwidth_limit}",
        )

    def _set_unit_limits(self, systemd_unit: str, *limits: str) -> None:
        """Set resource limits on a systemd unit in the guest until the next boot. Raises LabError on failure."""
        result = self.run(["systemctl", "set-property", "--runtime", systemd_unit, *limits])
        if result.returncode != 0:
            raise LabError(
                f"the control group {systemd_unit} cannot be limited: {result.stderr.strip()}",
                where=self.name,
                fix=f"sage-lab ssh {self.name} systemctl status {systemd_unit}",
            )

    def _start_container(self) -> None:
        previous_boots_log, current_boot_log = self._console_log_paths
        with previous_boots_log.open("a", encoding="utf-8") as file:
            file.write(current_boot_log.read_text(encoding="utf-8", errors="replace"))
        self.delete_container()
        self.provider.start(self)

    def _kill_container(self) -> None:
        self.delete_container()

    def _get_disk_usage(self) -> tuple[int, int]:
        """Return the used and total bytes of the disk that holds Ray's temporary directory.

        The used bytes are the space that the disk image occupies on the host.
        """
        image_stat = (self.provider.get_machine_directory(self) / "ray.img").stat()
        return image_stat.st_blocks * 512, image_stat.st_size

    @property
    def _console_log_paths(self) -> tuple[Path, Path]:
        """The console logs of earlier boots and of the current boot."""
        bundle_directory = self.provider.layers.get_bundle_directory(self.name)
        return bundle_directory / "console.before", bundle_directory / "console.log"
