"""Build and provision the Docker image for the nodes.

The image contains a selection of the host's world-readable files from /etc. The host's programs are mounted at run
time.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from sage_lab import files
from sage_lab.model import LabNode
from sage_lab.providers.compose.engine import DockerEngine
from sage_lab.providers.container import base_layer


def build_node_image(
    engine: DockerEngine,
    staging_directory: Path,
    nodes: Sequence[LabNode],
    user_public_key: str,
    shared_directories: Sequence[Path],
    python_prefix: str,
) -> None:
    """Build the Docker image for the nodes. Its files are collected in ``staging_directory``, which must not exist.

    ``shared_directories`` are the host directories to mount on the nodes. ``python_prefix`` is the Python environment
    in which Ray is installed. ``user_public_key`` is the public SSH key to authorize for the cluster's user. Raises
    ProvisionError or HostCommandError.
    """
    staging_directory.mkdir()
    base_layer.populate_image_root(staging_directory, shared_directories)
    base_layer.write_name_resolution_files(staging_directory / "etc", files.render_hosts_file(nodes))
    mounts = {
        **{path: path for path in shared_directories},
        base_layer.PROVISION_SCRIPTS_DIRECTORY: base_layer.PROVISION_MOUNT_POINT,
    }
    provision_command = [
        "env",
        *base_layer.build_provision_environment(user_public_key, python_prefix),
        *base_layer.build_provision_command(),
    ]
    base_layer.check_provision_result(engine.build_image(staging_directory, provision_command, mounts))
