"""Run lab nodes as local Docker containers, using Docker Compose and the bundled compose.yaml."""

from __future__ import annotations

import contextlib
import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from sage_lab import files
from sage_lab.errors import LabError
from sage_lab.machine import environment, lock
from sage_lab.machine.namespaces import runs_in_host_namespaces
from sage_lab.model import CONTROLLER_LAST_OCTET, LabNode, list_topology_nodes
from sage_lab.progress import ProgressCallback, report_step
from sage_lab.providers import free_networks, sshd
from sage_lab.providers.compose import image, links, project
from sage_lab.providers.compose.engine import DockerEngine
from sage_lab.providers.container import base_layer
from sage_lab.providers.namespaced import BaseContainerMachine, BaseContainerProvider
from sage_lab.topology import Topology

_ENV_FILE_NAME = "compose.env"
_SERVICES_FILE_NAME = "compose.yaml"
_START_TIMEOUT_BASE_SECONDS, _START_TIMEOUT_PER_NODE_SECONDS = 60.0, 10.0
"""The timeout of ``compose up`` in seconds: a base, plus an amount per node."""


class ComposeProvider(BaseContainerProvider):
    """A provider that runs nodes with Docker Compose.

    The Docker engine and the subnets are chosen when the lab is built.
    """

    name = "compose"

    def __init__(self, lab: str, directory: Path, topology: Topology) -> None:
        super().__init__(lab, directory, topology)
        self._shared_directories = [
            *base_layer.list_program_directories(),
            *environment.list_python_mount_directories(),
        ]
        self._apply_settings(free_networks.load_saved_settings(directory / free_networks.SAVED_SETTINGS_FILE_NAME))

    def get_build_settings(self) -> Mapping[str, Any]:
        """Return the paths of the nodes' Python environment and a digest of compose.yaml."""
        return {
            **super().get_build_settings(),
            "compose": hashlib.sha256(project.BASE_COMPOSE_FILE.read_bytes()).hexdigest(),
        }

    def build(self, report: ProgressCallback) -> None:
        """Build the image, start all nodes and wait until each is reachable over SSH. Raises LabError on failure."""
        self.prepare_python_environments(report)
        self._choose_engine_and_networks()
        user_public_key, host_keys = self.create_ssh_keys()
        controller_addresses = files.make_controller_addresses(
            self._saved_settings["control"], self._saved_settings["cluster"]
        )
        files.write_lab_config_files(
            self.directory,
            self.machines,
            host_keys,
            controller_addresses=controller_addresses,
            python_prefix=self.ray_environment_path,
        )
        self.layers.mount_shared_directory(self.topology.disk)
        for node in self.machines:
            self._make_disk(project.get_disk_path(self.directory, node))
        # Record the project after the disks, so that cleanup removes the containers before their disks.
        self.ledger.record("compose", f"{self.runtime.address} {self.lab}")
        with report_step(report, "image made"):
            image.build_node_image(
                self.runtime,
                self.directory / "image",
                self.machines,
                user_public_key,
                self._shared_directories,
                self.ray_environment_path,
            )
        with report_step(report, f"{len(self.machines)} nodes started"):
            env_file, services_file = self._write_compose_files()
            self.runtime.start_project(
                [project.BASE_COMPOSE_FILE, services_file],
                env_file,
                timeout=_START_TIMEOUT_BASE_SECONDS + _START_TIMEOUT_PER_NODE_SECONDS * len(self.machines),
            )
        with report_step(report, "all nodes answer over SSH"):
            sshd.wait_until_reachable(self.call_in_lab_network, self.machines)

    def collect_log_files(self) -> list[Path]:
        """Save each container's output in the lab's directory, and return the log files."""
        for machine in self.machines if self._saved_settings else ():
            with contextlib.suppress(LabError, OSError):  # the machine's container may not exist
                output = self.runtime.read_logs(machine.name)
                (self.directory / f"{machine.name}.console.log").write_text(output, encoding="utf-8")
        return super().collect_log_files()

    def controller_address(self) -> str:
        return f"{self._saved_settings['cluster']}.{CONTROLLER_LAST_OCTET}"

    def _choose_engine_and_networks(self) -> None:
        """Choose the Docker engine and two free subnets, and save the choices. Call this before creating nodes."""
        engine = DockerEngine.from_environment(self.lab)
        engine.require_unused_project_name()
        with lock.hold_host_lock():
            control_prefix, cluster_prefix = free_networks.choose_subnets(2, labs_directory=self.directory.parent)
            settings = {"engine": engine.address, "control": control_prefix, "cluster": cluster_prefix}
            (self.directory / free_networks.SAVED_SETTINGS_FILE_NAME).write_text(
                json.dumps(settings) + "\n", encoding="utf-8"
            )
        self._apply_settings(settings)

    def _apply_settings(self, settings: Mapping[str, str]) -> None:
        self._saved_settings = settings
        self.runtime: DockerEngine = DockerEngine(settings.get("engine", ""), self.lab)
        self.machines = tuple(
            ComposeMachine(**vars(self._with_addresses_in_lab_subnets(node)), provider=self)
            for node in list_topology_nodes(self.topology)
        )

    def _make_disk(self, disk_path: Path) -> None:
        self.layers.mount("tmpfs", disk_path, "tmpfs", f"mode=755,size={self.topology.disk}")
        for subdirectory in project.WRITABLE_DIRECTORIES:
            (disk_path / subdirectory).mkdir()

    def _write_compose_files(self) -> tuple[Path, Path]:
        env_file, services_file = self.directory / _ENV_FILE_NAME, self.directory / _SERVICES_FILE_NAME
        env_text = project.render_env_file(
            self.topology,
            self.runtime.image,
            control_prefix=self._saved_settings["control"],
            cluster_prefix=self._saved_settings["cluster"],
        )
        env_file.write_text(env_text, encoding="utf-8")
        services_yaml = project.render_services_file(self.machines, self.directory, self.lab, self._shared_directories)
        services_file.write_text(services_yaml, encoding="utf-8")
        return env_file, services_file

    def _with_addresses_in_lab_subnets(self, node: LabNode) -> LabNode:
        if not self._saved_settings:
            return node
        control_address, cluster_address = (
            f"{self._saved_settings[network_name]}.{node.number}" for network_name in ("control", "cluster")
        )
        return replace(node, control_address=control_address, cluster_address=cluster_address)


@dataclass(frozen=True, kw_only=True)
class ComposeMachine(BaseContainerMachine):
    """A lab node that runs as a Docker Compose service."""

    provider: ComposeProvider = field(repr=False, compare=False)

    def power_on(self) -> None:
        """Start the node. If it was disconnected from the cluster network, it stays disconnected."""
        super().power_on()
        if self._unplugged_marker_file.exists():
            self.unplug()

    @runs_in_host_namespaces
    def unplug(self) -> None:
        """Disconnect the node from the cluster network. The node stays disconnected after a power cycle."""
        self._unplugged_marker_file.touch()
        if pid := self.provider.runtime.get_state_and_pid(self.name)[1]:
            links.set_cluster_link_state(pid, plugged_in=False)

    @runs_in_host_namespaces
    def plug(self) -> None:
        self._unplugged_marker_file.unlink(missing_ok=True)
        if pid := self.provider.runtime.get_state_and_pid(self.name)[1]:
            links.set_cluster_link_state(pid, plugged_in=True)

    def _start_container(self) -> None:
        self.provider.runtime.run("start", self.provider.runtime.get_container_name(self.name))

    def _kill_container(self) -> None:
        if pid := self.provider.runtime.get_state_and_pid(self.name)[1]:
            links.disable_interfaces(pid)
            self.provider.runtime.run("kill", self.provider.runtime.get_container_name(self.name))

    def _is_cluster_link_connected(self, pid: int) -> bool:
        return links.is_cluster_link_connected(pid) if pid else not self._unplugged_marker_file.exists()

    @property
    def _unplugged_marker_file(self) -> Path:
        """The path of a marker file that exists while the node is disconnected from the cluster network."""
        return self.provider.directory / f"{self.name}.unplugged"
