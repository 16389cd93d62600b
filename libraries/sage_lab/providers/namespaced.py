"""Base classes for providers that run nodes in local containers, with either runc or Docker."""

from __future__ import annotations

import socket
import sys
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, ClassVar, NamedTuple, Protocol, TypeVar

from sage_lab import files
from sage_lab.errors import CommandTimeoutError, LabError, NodeStateError
from sage_lab.ledger import Ledger
from sage_lab.machine import bytecode, commands, lock, namespaces, other_ray
from sage_lab.machine.namespaces import runs_in_host_namespaces
from sage_lab.model import Completed, NodeHealth, State
from sage_lab.progress import ProgressCallback, report_step
from sage_lab.providers import Capability, Machine, Provider, sshd
from sage_lab.providers.container.layers import FileSystemLayers
from sage_lab.state import read_lab_description
from sage_lab.topology import Topology

Result = TypeVar("Result")
NODE_STATE_BY_CONTAINER_STATUS: Mapping[str, State] = {"running": "running", "paused": "paused"}
"""Maps a container status reported by runc or Docker to a node state. Any other status means ``stopped``."""


class NodeUser(NamedTuple):
    """A user account on a node. ``uid`` is also used as the group ID."""

    name: str
    uid: int
    home: str

    @property
    def exec_options(self) -> list[str]:
        """The command-line options that make runc or Docker run a command as this user."""
        environment = {"HOME": self.home, "USER": self.name, "LOGNAME": self.name}
        env_options = [argument for name, value in environment.items() for argument in ("--env", f"{name}={value}")]
        return ["--user", f"{self.uid}:{self.uid}", *env_options]


USERS_BY_NAME = {user.name: user for user in (NodeUser("root", 0, "/root"), NodeUser("sage", 2000, "/home/sage"))}


class ContainerRuntime(Protocol):
    """The interface of a container runtime. Containers are identified by node name."""

    def get_state_and_pid(self, node: str) -> tuple[State, int]:
        """Return the state of a node's container and the host PID of its init process. The PID is 0 if stopped."""

    def execute(
        self, node: str, user: NodeUser, argv: Sequence[str], *, timeout: float, stdin: str | None
    ) -> Completed:
        """Run a command in a node's container. On timeout, kills the command and raises CommandTimeoutError."""

    def start_connected(self, node: str, user: NodeUser, argv: Sequence[str]) -> socket.socket:
        """Start a command in a node's container, and return a socket for its input and output."""

    def pause(self, node: str) -> None:
        """Suspend every process of the container."""

    def resume(self, node: str) -> None:
        """Resume a paused container."""

    def limit_processes(self, node: str, limit: int) -> None:
        """Limit the container's number of processes."""

    def read_memory_usage_and_limit(self, node: str, pid: int) -> tuple[int, int]:
        """Return a running container's memory usage and limit in bytes. ``pid`` identifies its init process."""


class BaseContainerProvider(Provider):
    """Base class for container providers. It manages the nodes' disks, shared directories and limits."""

    reasons: ClassVar[Mapping[Capability, str]] = {
        Capability.CLOCK: "containers share the clock of this machine; this needs a virtual machine per node",
        Capability.RESET: "a container has no reset button; use 'reboot' to stop and start it",
        Capability.OWN_KERNEL: "containers share the kernel of this machine; this needs a virtual machine per node",
        Capability.OWN_DISK: "containers share the disk of this machine; this needs a virtual machine per node",
        Capability.SNAPSHOT: "containers do not support snapshots; this needs a virtual machine per node",
    }
    keeps_unsynced_writes: ClassVar[bool] = True
    runtime: ContainerRuntime
    boot_timeout: ClassVar[float] = 30.0
    """The number of seconds to wait for a node's SSH server after power-on."""

    def __init__(self, lab: str, directory: Path, topology: Topology) -> None:
        super().__init__(lab, directory)
        self.topology = topology
        self.ledger = Ledger(directory)
        self.layers = FileSystemLayers(directory, self.ledger)
        self.ray_environment_path = other_ray.get_python_environment_path(topology.ray) if topology.ray else sys.prefix
        """The path of the Python environment from which the nodes run Ray.

        The lab's helper programs on the nodes use `environment_path` instead.
        """

    @property
    def environment_path(self) -> str:
        """The Python environment that the nodes have mounted: that of the process which built the lab."""
        build_settings = (read_lab_description(self.directory) or {}).get("made_of", {})
        return str(build_settings.get("environment", [sys.prefix])[0])

    def get_build_settings(self) -> Mapping[str, Any]:
        return {"environment": [sys.prefix, sys.base_prefix]}

    def prepare_python_environments(self, report: ProgressCallback) -> None:
        """Precompile this Python environment to bytecode if needed, and install the topology's Ray release.

        The cache directory for Ray releases is created even if the topology requests no release, because the nodes
        mount that directory. Raises LabError on failure.
        """
        other_ray.RAY_CACHE_DIRECTORY.mkdir(parents=True, exist_ok=True)
        bytecode.compile_packages_if_needed(report)
        if self.topology.ray:
            with report_step(report, f"Ray {self.topology.ray} installed"):
                other_ray.install(self.topology.ray)

    def install_ray_release(self, release: str) -> str:
        """Install a Ray release into a directory that all nodes share, and return that directory."""
        other_ray.install(release, self.environment_path)
        return other_ray.get_python_environment_path(release, self.environment_path)

    def create_ssh_keys(self) -> tuple[str, list[str]]:
        """Create all SSH keys. Returns the public key of the cluster's user, and the nodes' public host keys."""
        keys_directory = self.directory / "keys"
        host_key_paths_and_comments = [
            (keys_directory / node.name / files.HOST_KEY_FILE_NAME, node.name) for node in self.machines
        ]
        with ThreadPoolExecutor() as pool:
            user_public_key, *host_keys = pool.map(
                files.create_ssh_key,
                *zip((keys_directory / files.CLUSTER_USER, self.lab), *host_key_paths_and_comments, strict=True),
            )
        return user_public_key, host_keys

    def call_outside_lab_network(self, work: Callable[[], Result]) -> Result:
        return namespaces.call_on_host(work)


@dataclass(frozen=True, kw_only=True)
class BaseContainerMachine(Machine):
    """A node in a container. Subclasses start and kill the container, and disconnect it from the cluster network."""

    provider: BaseContainerProvider = field(repr=False, compare=False)

    @property
    def python(self) -> str:
        """The path of the lab's Python interpreter, which is the same on this machine and on the node."""
        return f"{self.provider.environment_path}/bin/python"

    @runs_in_host_namespaces
    def _run(self, argv: Sequence[str], *, user: str, timeout: float, stdin: str | None) -> Completed:
        if user not in USERS_BY_NAME:
            raise LabError(f"no user {user!r} on the nodes", where=self.name, fix=f"use {' or '.join(USERS_BY_NAME)}")
        try:
            result = self.provider.runtime.execute(self.name, USERS_BY_NAME[user], argv, timeout=timeout, stdin=stdin)
        except CommandTimeoutError as error:
            raise CommandTimeoutError.on(self.name, argv, timeout) from error
        if result.returncode != 0:
            pid = self._require_state("running", "run a command")
            if argv[0] == self.python:
                self._require_python_environment(pid)
        return Completed(tuple(argv), result.returncode, result.stdout, result.stderr)

    @runs_in_host_namespaces
    def start_connected(self, argv: Sequence[str]) -> socket.socket:
        return self.provider.runtime.start_connected(self.name, USERS_BY_NAME["root"], argv)

    def _require_python_environment(self, pid: int) -> None:
        """Raise LabError if the node's mount of the environment is empty. A new one at that path does not fill it."""
        mount_point = Path(f"/proc/{pid}/root{self.provider.environment_path}")
        if mount_point.is_dir() and not (mount_point / "bin").exists():
            raise LabError(
                "the lab's nodes run from this Python environment, which was removed after the lab was built",
                where=self.provider.environment_path,
                fix=self.provider.get_start_command(),
            )

    @runs_in_host_namespaces
    def health(self) -> NodeHealth:
        """Return the current state of the node's container, network links, memory and disk."""
        state, pid = self.provider.runtime.get_state_and_pid(self.name)
        return NodeHealth.of(
            self,
            state=state,
            ssh=sshd.is_reachable(
                self.provider.call_in_lab_network, self, timeout=self.provider.get_ssh_banner_timeout()
            ),
            plugged=self._is_cluster_link_connected(pid),
            memory=self.provider.runtime.read_memory_usage_and_limit(self.name, pid) if pid else (0, 0),
            disk=self._get_disk_usage(),
        )

    @runs_in_host_namespaces
    def power_off(self) -> None:
        """Simulate a power cut: kill all of the node's processes without notifying its peers. The disk is kept."""
        with lock.hold_file_lock(self.provider.directory.with_suffix(".lock")):
            self._kill_container()

    @runs_in_host_namespaces
    def power_on(self) -> None:
        """Boot the node from its existing disk, with a fresh network, /run and /dev/shm."""
        with lock.hold_file_lock(self.provider.directory.with_suffix(".lock")):
            if self._get_state() != "stopped":
                return
            self._start_container()
        sshd.wait_until_reachable(
            self.provider.call_in_lab_network, [self], timeout=self.provider.scale_timeout(self.provider.boot_timeout)
        )

    @runs_in_host_namespaces
    def freeze(self) -> None:
        if self._get_state() != "paused":
            self._require_state("running", "freeze it")
            self.provider.runtime.pause(self.name)

    @runs_in_host_namespaces
    def thaw(self) -> None:
        if self._get_state() != "running":
            self._require_state("paused", "thaw it")
            self.provider.runtime.resume(self.name)

    @runs_in_host_namespaces
    def limit_processes(self, most: int | None) -> None:
        self.provider.runtime.limit_processes(self.name, most or self.provider.topology.processes)

    @runs_in_host_namespaces
    def write_protect(self, directory: str, *, protect: bool) -> None:
        """Make a directory on the node read-only with a bind mount, or remove that mount.

        The host runs the mount command through ``nsenter``, because processes in the container may not mount file
        systems.
        """
        pid = self._require_state("running", "mount on it")
        nsenter_prefix = ["nsenter", "--target", str(pid), "--mount", "--pid", "--"]
        # Normalise the path to match mountinfo: no trailing slash and no symlinks.
        directory = commands.run([*nsenter_prefix, "realpath", "--", directory]).stdout.rstrip("\n")
        mount_lines = Path(f"/proc/{pid}/mountinfo").read_text(encoding="utf-8").splitlines()
        if protect == any(
            mount_fields[4] == directory and "ro" in mount_fields[5].split(",")
            for mount_fields in map(str.split, mount_lines)
        ):
            return
        if protect:
            commands.run([*nsenter_prefix, "mount", "--bind", directory, directory])
            commands.run([*nsenter_prefix, "mount", "-o", "remount,bind,ro", directory])
        else:
            commands.run([*nsenter_prefix, "umount", "--lazy", directory])

    @abstractmethod
    def _start_container(self) -> None:
        """Start the stopped container."""

    @abstractmethod
    def _kill_container(self) -> None:
        """Kill the whole container, whatever its state."""

    @abstractmethod
    def _is_cluster_link_connected(self, pid: int) -> bool:
        """Return whether the node is connected to the cluster network.

        ``pid`` identifies the container's init process, and is 0 if the container is stopped.
        """

    def _get_disk_usage(self) -> tuple[int, int]:
        """Return the used and total bytes of the node's disk."""
        return self.provider.layers.get_disk_usage(self.name)

    def _get_state(self) -> State:
        return self.provider.runtime.get_state_and_pid(self.name)[0]

    def _require_state(self, required_state: State, action: str) -> int:
        """Return the PID of the node's init process. Raises NodeStateError unless the node is in ``required_state``."""
        state, pid = self.provider.runtime.get_state_and_pid(self.name)
        if state != required_state:
            raise NodeStateError(
                f"cannot {action}: the node is {state}, not {required_state}",
                where=self.name,
                fix="power it on, or thaw it, first",
            )
        return pid
