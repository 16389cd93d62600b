"""Provides the lab for a test run, either by attaching to an existing lab or by building a new one."""

from __future__ import annotations

import os
from dataclasses import replace

import psutil
from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn

from sage_cli.data import find_project_root, get_bundled_path
from sage_harness.labs.lab_claim import claim_free_lab_name
from sage_harness.labs.lab_recovery import recover_lab
from sage_lab import Lab, Topology, default_name
from sage_lab.errors import LabError, LabExistsError, UnsupportedError
from sage_lab.model import SPARE
from sage_lab.provider_names import AUTO_VM_PROVIDER, UML_PROVIDER, VAGRANT_PROVIDER
from sage_lab.providers.registry import DEFAULT_PROVIDER
from sage_lab.providers.vagrant.acceleration import DRIVER_DISPLAY_NAMES
from sage_lab.state import find_vagrant_project, get_lab_directory, is_lab_complete
from sage_lab.vagrant_project import VagrantProject

PROJECT_TOPOLOGY_RELATIVE_PATH = "resources/topologies/default.yaml"
"""The path of the file in which a user's project sets the node sizes and extra spare nodes for its labs."""
PARALLEL_LABS_VARIABLE = "SAGE_PARALLEL_LABS"
_CREATOR_PID_FILE_NAME = "built-by-suite"
"""The name of the file that stores the PID of the test run that built a lab. It is in the lab's directory."""


def choose_topology(workers: int) -> Topology:
    """Return the topology that the lab for this test run should have.

    If SAGE_LAB_TOPOLOGY names a file, that file is loaded. Otherwise, ``workers`` sets the number of workers, and a
    spare node is added unless the lab uses existing machines. Raises TopologyError if a topology file is invalid.
    """
    if topology_path := os.environ.get("SAGE_LAB_TOPOLOGY"):
        return Topology.load(topology_path)
    spares = () if os.environ.get("SAGE_LAB_PROVIDER") == "static" else (SPARE,)
    project_topology_path = find_project_root() / PROJECT_TOPOLOGY_RELATIVE_PATH
    if project_topology_path.is_file() and project_topology_path != get_bundled_path(PROJECT_TOPOLOGY_RELATIVE_PATH):
        project_topology = Topology.load(project_topology_path)
        return replace(
            project_topology, workers=workers, spares=tuple(dict.fromkeys((*project_topology.spares, *spares)))
        )
    return Topology.of(workers, spares)


def give_pabot_process_its_own_lab() -> None:
    """Choose a lab that no other process of pabot is using, unless this process has one already."""
    robot = BuiltIn()
    if not robot.robot_running:
        return
    process_count = str(robot.get_variable_value("${PABOTNUMBEROFPROCESSES}", 1))  # no number with --processes all
    if PARALLEL_LABS_VARIABLE not in os.environ and process_count != "1":
        prefix = os.environ[PARALLEL_LABS_VARIABLE] = default_name()
        os.environ["SAGE_LAB"] = claim_free_lab_name(prefix)


def attach_or_build_lab(topology: Topology, name: str | None = None) -> tuple[Lab, bool]:
    """Attach to an existing lab or build a new one. Return the lab and whether this test run may remove it.

    A lab that an earlier test run left behind is reused or rebuilt. Any other existing lab, such as one that the user
    started, is used unchanged and is never removed by this run. Raises LabError if no suitable lab can be provided.
    """
    name = get_lab_directory(name).name
    provider = _read_requested_provider()
    bypassed_machines = "" if provider else _describe_bypassed_machines(name)
    if find_vagrant_project(name) or (is_lab_complete(name) and not _is_left_over_from_test_run(name)):
        lab = Lab.attach(name)
        _check_provider_and_ray_version(lab, topology)
        _refuse_lab_of_another_run(name)
        recover_lab(lab)
        lab.check_ready()
        _check_acceleration(lab)
        if bypassed_machines:
            logger.warn(f"this run uses the {lab.provider} lab {name}, although {bypassed_machines}")
        return lab, False
    if bypassed_machines:
        raise LabError(
            f"this run would build the {DEFAULT_PROVIDER} lab {name}, although {bypassed_machines}",
            where="environment",
            fix="to use those machines, unset SAGE_LAB and run one process; for a separate lab, set SAGE_LAB_PROVIDER",
        )
    lab = build_lab(topology, name)
    (lab.directory / _CREATOR_PID_FILE_NAME).write_text(f"{os.getpid()}\n", encoding="utf-8")
    recover_lab(lab)
    return lab, True


def build_lab(topology: Topology, name: str | None = None) -> Lab:
    """Build a lab. Environment variables select its provider and Ray release. Raises LabError on failure."""
    provider = _read_requested_provider()
    if (driver := os.environ.get("SAGE_ACCELERATION")) and not os.environ.get("SAGE_LAB_PROVIDER"):
        raise LabError(
            f"SAGE_ACCELERATION is {driver}, but 'vagrant up' has made no machines for this lab",
            where=f"lab {get_lab_directory(name).name}",
            fix="run 'vagrant up' with the same SAGE_LAB, or set SAGE_LAB_PROVIDER=vagrant to let the run make them",
        )
    return Lab.up(
        topology.with_ray(os.environ.get("SAGE_LAB_RAY")),
        name=name,
        report=logger.info,
        provider=provider or DEFAULT_PROVIDER,
        inventory=os.environ.get("SAGE_LAB_INVENTORY"),
    )


def make_lab_environment(lab: Lab) -> dict[str, str]:
    """Return the environment variables with which another run selects this kind of lab."""
    environment = {"SAGE_LAB_PROVIDER": lab.provider, "SAGE_ACCELERATION": _find_driver(lab)}
    if lab.is_adopted or lab.provider == "static":  # these machines are found by the lab's name
        environment["SAGE_LAB"] = os.environ.get("SAGE_LAB", "")
    return {name: value for name, value in environment.items() if value}


def require_root(lab: Lab, *, owns_lab: bool) -> None:
    """Raise LabError unless commands can run as root on every node.

    If this test run built the lab (``owns_lab``), the lab is removed before the error is raised.
    """
    try:
        for node in lab.nodes:
            lab.run(node.name, ["true"], user="root")
    except UnsupportedError as error:
        if owns_lab:
            lab.down()
        raise LabError(
            "suites need root to inspect the nodes after each test, but the inventory says 'become: none'",
            where=error.where,
            fix="allow sudo without a password there and write 'become: sudo', or write 'become: login'",
        ) from error


def _read_requested_provider() -> str:
    """Return the provider that the environment demands, or an empty string. Raises LabError for a contradiction."""
    provider, driver = os.environ.get("SAGE_LAB_PROVIDER", ""), os.environ.get("SAGE_ACCELERATION")
    if driver and provider not in {"", VAGRANT_PROVIDER, AUTO_VM_PROVIDER}:
        raise LabError(
            f"SAGE_ACCELERATION is {driver}, which needs the provider vagrant, but SAGE_LAB_PROVIDER is {provider}",
            where="environment",
            fix="unset one of them",
        )
    return VAGRANT_PROVIDER if driver else provider


def _describe_bypassed_machines(name: str) -> str:
    """Describe this directory's Vagrant machines if they are not the lab ``name``. Otherwise return an empty string."""
    project = VagrantProject.find()
    return f"'vagrant up' has made the lab {project.lab_name} here" if project and project.lab_name != name else ""


def _find_driver(lab: Lab) -> str:
    """Return the value of SAGE_ACCELERATION that matches a running lab, or an empty string if none does."""
    return next((driver for driver, name in DRIVER_DISPLAY_NAMES.items() if name == lab.acceleration), "")


def _check_acceleration(lab: Lab) -> None:
    if (driver := os.environ.get("SAGE_ACCELERATION")) and driver != _find_driver(lab):
        raise LabExistsError(
            f"SAGE_ACCELERATION is {driver}, but the lab {lab.name} uses {_find_driver(lab) or 'an unknown driver'}",
            where=str(lab.directory),
            fix="unset it, or remove the machines and create them again",
        )


def _read_lab_creator_pid(name: str) -> int | None:
    try:
        return int((get_lab_directory(name) / _CREATOR_PID_FILE_NAME).read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return None


def _refuse_lab_of_another_run(name: str) -> None:
    """Raise LabError if a run that goes on has built the lab, unless that run has started this one."""
    pid = _read_lab_creator_pid(name)
    if pid and not _is_left_over_from_test_run(name) and pid not in {each.pid for each in psutil.Process().parents()}:
        raise LabError(
            f"the lab {name} belongs to another test run (process {pid}), whose cluster this run would stop",
            where="environment",
            fix="wait for that run, or set SAGE_LAB to another name for a separate lab",
        )


def _is_left_over_from_test_run(name: str) -> bool:
    creator_pid = _read_lab_creator_pid(name)
    return creator_pid is not None and (creator_pid == os.getpid() or not psutil.pid_exists(creator_pid))


def _check_provider_and_ray_version(lab: Lab, topology: Topology) -> None:
    """Raise LabExistsError if an existing lab does not have the requested provider or Ray release.

    Test results from such a lab would be misleading.
    """
    provider, ray_version = _read_requested_provider(), os.environ.get("SAGE_LAB_RAY") or topology.ray
    if provider and lab.provider not in (
        {VAGRANT_PROVIDER, UML_PROVIDER} if provider == AUTO_VM_PROVIDER else {provider}
    ):
        mismatch_message = f"its provider is {lab.provider}, not {provider}"
    elif ray_version and ray_version != lab.topology.ray:
        mismatch_message = f"it was not built with Ray {ray_version}"
    else:
        return
    raise LabExistsError(
        f"the lab {lab.name} is up, and {mismatch_message}",
        where=str(lab.directory),
        fix="take it down first, or let SAGE_LAB name another lab for this run",
    )
