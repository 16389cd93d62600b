"""Generate a lab's Docker Compose files: the service definitions and the env file."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from sage_cli.data import get_bundled_path
from sage_lab.files import SHARED_DIRECTORY
from sage_lab.model import LabNode
from sage_lab.providers.container.layers import SHARED_DIRECTORY_LAYER_NAME
from sage_lab.providers.container.runc import list_available_capabilities
from sage_lab.topology import Topology

BASE_COMPOSE_FILE = get_bundled_path("compose.yaml")
WRITABLE_DIRECTORIES = ("etc", "home", "opt", "root", "srv", "tmp", "var")
"""The top-level directories that a node can write to. They are stored on the node's own disk."""
_READ_ONLY_MOUNT_OPTIONS = {"read_only": True}


def render_env_file(topology: Topology, image: str, control_prefix: str, cluster_prefix: str) -> str:
    """Return the content of the env file for compose.yaml.

    Each container's memory limit is the node's memory plus its disk size, because the disk is stored in RAM (tmpfs).
    """
    variables = {
        "SAGE_IMAGE": image,
        "SAGE_CONTROL_NETWORK": control_prefix,
        "SAGE_CLUSTER_NETWORK": cluster_prefix,
        "SAGE_MEMORY": f"{topology.memory + topology.disk}",
        "SAGE_SHARED_MEMORY": f"{topology.shared_memory}",
        "SAGE_PROCESSES": topology.processes,
    }
    return "".join(f"{name}={value}\n" for name, value in variables.items())


def render_services_file(
    nodes: Sequence[LabNode], lab_directory: Path, project: str, shared_directories: Sequence[Path]
) -> str:
    """Return the content of a Compose file that defines a service for each node.

    The host's ``shared_directories`` are mounted on every node.
    """
    compose_config = {
        "services": {
            node.name: _make_service_definition(node, lab_directory, project, shared_directories) for node in nodes
        },
        "volumes": {
            f"{node.name}-{subdirectory}": _make_volume_definition(get_disk_path(lab_directory, node) / subdirectory)
            for node in nodes
            for subdirectory in WRITABLE_DIRECTORIES
        },
    }
    return yaml.safe_dump(compose_config, sort_keys=False)


def get_disk_path(lab_directory: Path, node: LabNode) -> Path:
    """Return the host directory that stores a node's writable directories."""
    return lab_directory / "layers" / node.name


def _make_service_definition(
    node: LabNode, lab_directory: Path, project: str, shared_directories: Sequence[Path]
) -> Mapping[str, Any]:
    volumes = [
        *(_make_bind_mount_definition(path, path, **_READ_ONLY_MOUNT_OPTIONS) for path in shared_directories),
        *(
            {"type": "volume", "source": f"{node.name}-{subdirectory}", "target": f"/{subdirectory}"}
            for subdirectory in WRITABLE_DIRECTORIES
        ),
        _make_bind_mount_definition(lab_directory / "layers" / SHARED_DIRECTORY_LAYER_NAME, Path(SHARED_DIRECTORY)),
        _make_bind_mount_definition(lab_directory / "hosts", Path("/etc/hosts"), **_READ_ONLY_MOUNT_OPTIONS),
        _make_bind_mount_definition(
            lab_directory / "keys" / node.name, Path("/run/host-key"), **_READ_ONLY_MOUNT_OPTIONS
        ),
    ]
    return {
        "extends": {"file": str(BASE_COMPOSE_FILE), "service": "node"},
        "scale": 1,
        "container_name": f"{project}.{node.name}",
        "hostname": node.name,
        "environment": {"CONTROL_ADDRESS": node.control_address, "CLUSTER_ADDRESS": node.cluster_address},
        "cap_add": [name.removeprefix("CAP_") for name in list_available_capabilities()],
        "volumes": volumes,
        "networks": {
            "control": {"ipv4_address": node.control_address},
            "cluster": {"ipv4_address": node.cluster_address},
        },
    }


def _make_bind_mount_definition(source: Path, target: Path, **options: bool) -> dict[str, Any]:
    # A missing directory is an error and must not be created.
    bind_options = {"create_host_path": False}
    return {"type": "bind", "source": str(source), "target": str(target), "bind": bind_options, **options}


def _make_volume_definition(directory: Path) -> dict[str, Any]:
    """Return the definition of a volume backed by a host directory.

    If the directory is empty, Docker fills it from the image.
    """
    return {"driver": "local", "driver_opts": {"type": "none", "o": "bind", "device": str(directory)}}
