"""Faults that target Ray's environment on a node."""

from __future__ import annotations

import socket

from sage_lab.faults.kinds import Family, Kind, Option, Plan
from sage_lab.faults.means import OnNodeInjector, TempDirInjector
from sage_lab.faults.on_node.environment_faults import (
    EmptiedTempDir,
    MissingPath,
    OccupiedPort,
    StaleSession,
    WrongRayVersion,
)
from sage_lab.faults.on_node.gpu_faults import LostGpu
from sage_lab.files import RAY_TEMP_DIRECTORY
from sage_lab.lab import Lab
from sage_lab.providers import Capability

CONDA_DIRECTORY = "/opt/conda"
RAY_EXECUTABLE = f"{CONDA_DIRECTORY}/envs/sage/bin/ray"


def _why_port_not_open(lab: Lab, node: str, plan: Plan) -> str:
    address = (lab.node(node).control_address, int(plan["port"]))
    try:
        lab.inside(lambda: socket.create_connection(address, timeout=1).close())
    except OSError as error:
        return f"nothing accepts connections at {address[0]}:{address[1]}: {error}"
    return ""


_RAY_PATH_OPTION = Option("path", RAY_EXECUTABLE, "the ray executable")

KINDS = (
    Kind(
        "port taken",
        Family.ENVIRONMENT,
        "Starts another process that listens on a port that Ray needs.",
        OnNodeInjector(OccupiedPort, effective_probe=_why_port_not_open),
        (Option("port", 6379, "the TCP port", least=1, most=65535, of_cluster="gcs port"),),
    ),
    Kind(
        "stale session directory",
        Family.ENVIRONMENT,
        "Leaves the files of a crashed Ray session in the temp dir, as the latest session.",
        TempDirInjector(StaleSession, lasts=True),
        (Option("directory", RAY_TEMP_DIRECTORY, "Ray's temp dir", of_cluster="temp dir"),),
    ),
    Kind(
        "temp dir emptied",
        Family.ENVIRONMENT,
        "Deletes all files in the temp dir, as a temp cleaner would. Healing does not restore them.",
        TempDirInjector(EmptiedTempDir, lasts=True),
        (Option("directory", RAY_TEMP_DIRECTORY, "Ray's temp dir", of_cluster="temp dir"),),
    ),
    Kind(
        "conda missing",
        Family.ENVIRONMENT,
        "Moves the conda installation away.",
        OnNodeInjector(MissingPath, lasts=True),
        (Option("path", CONDA_DIRECTORY, "the installation directory"),),
        needs=Capability.DEDICATED_MACHINE,
    ),
    Kind(
        "ray missing",
        Family.ENVIRONMENT,
        "Moves a ray executable away. Affects only clusters configured to use it.",
        OnNodeInjector(MissingPath, lasts=True),
        (_RAY_PATH_OPTION,),
        needs=Capability.DEDICATED_MACHINE,
    ),
    Kind(
        "wrong ray version",
        Family.ENVIRONMENT,
        "Makes a ray executable report another version. Affects only clusters configured to use it.",
        OnNodeInjector(WrongRayVersion, lasts=True),
        (_RAY_PATH_OPTION, Option("version", "2.0.0", "the version to report")),
        needs=Capability.DEDICATED_MACHINE,
    ),
    Kind(
        "gpu lost",
        Family.ENVIRONMENT,
        "Makes a stand-in for nvidia-smi report a lost GPU. No real GPU is touched.",
        OnNodeInjector(LostGpu, lasts=True),
        (Option("path", "/usr/local/bin/nvidia-smi", "where the stand-in is written"),),
        needs=Capability.DEDICATED_MACHINE,
    ),
)
