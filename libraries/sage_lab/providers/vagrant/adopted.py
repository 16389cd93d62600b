"""Build a lab from machines that the user has already created with ``vagrant up``.

The machines keep running when the lab is removed.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from sage_lab.errors import LabNotUpError
from sage_lab.model import SPARE, list_topology_nodes
from sage_lab.progress import ProgressCallback
from sage_lab.providers.vagrant.provider import VagrantProvider
from sage_lab.topology import Topology
from sage_lab.vagrant_project import VagrantProject


def read_project_topology(project: VagrantProject) -> Topology:
    """Return the topology of a Vagrant project's machines. Raises LabNotUpError if a required machine is missing."""
    settings, machine_ids = project.read_settings(), project.read_machine_ids()
    if not settings:
        raise _make_lab_not_up_error(project, "an earlier release made Vagrant's machines, and they lack the lab's key")
    topology = Topology.from_mapping(settings["topology"], where=str(project.settings_path))
    if missing_nodes := [
        node.name for node in list_topology_nodes(topology) if node.role != "spare" and node.name not in machine_ids
    ]:
        raise _make_lab_not_up_error(
            project, f"Vagrant's machines are partly up: {', '.join(missing_nodes)} not created"
        )
    return replace(
        topology, spares=tuple(name for name in dict.fromkeys((*topology.spares, SPARE)) if name in machine_ids)
    )


class ExistingVagrantProvider(VagrantProvider):
    """A provider for machines that the user created by running ``vagrant up`` directly."""

    lifetime = "own"

    def __init__(self, lab: str, directory: Path, topology: Topology, project: VagrantProject) -> None:
        super().__init__(lab, directory, topology)
        self.project = project

    def get_build_settings(self) -> Mapping[str, Any]:
        """Return the machine IDs and the time of the last ``vagrant up``.

        If these values change, ``vagrant up`` has run again, and may have replaced a machine or changed its address.
        """
        return {"machines": self.project.read_machine_ids(), "saved_at": self.project.read_settings().get("saved_at")}

    def prepare(self, report: ProgressCallback) -> None:
        """Do nothing, because ``vagrant up`` has already prepared the host."""

    def build(self, report: ProgressCallback) -> None:
        """Discover the running machines and write the lab's configuration files.

        Raises LabNotUpError if a machine is not running, and NodeNotReadyError if one is not provisioned yet.
        """
        state_by_machine = {machine.name: machine.domain.read_state() for machine in self.machines}
        if not_running_messages := [
            f"{name} is {state}" for name, state in state_by_machine.items() if state != "running"
        ]:
            raise _make_lab_not_up_error(
                self.project, f"Vagrant's machines are not all running: {', '.join(not_running_messages)}"
            )
        self._connect_to_machines(report)
        self._for_each_machine(self.sync_clock_with_host)  # clocks stop while machines are suspended

    def get_advice_for_adding_nodes(self, topology: Topology, nodes: Sequence[str]) -> str:
        if list(nodes) == [SPARE]:
            return f"vagrant up {SPARE}"
        return f"SAGE_LAB_TOPOLOGY=FILE vagrant up, with a topology file that has 'workers: {topology.workers}'"

    def get_start_command(self) -> str:
        return "vagrant up"


def _make_lab_not_up_error(project: VagrantProject, message: str) -> LabNotUpError:
    return LabNotUpError(
        message,
        where=str(project.state_directory),
        fix="'vagrant up' completes them; 'vagrant destroy -f', or SAGE_LAB_PROVIDER=container, selects another lab",
    )
