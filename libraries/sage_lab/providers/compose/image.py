"""Builds the node image from the host's public files and provisions it. Programs are mounted, not copied."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from sage_lab import files
from sage_lab.model import LabNode
from sage_lab.providers.compose.engine import Engine
from sage_lab.providers.container import base_layer


def make(
    engine: Engine, root: Path, nodes: Sequence[LabNode], user_key: str, shared: Sequence[Path], ray_home: str
) -> None:
    """Build the image, staging it in the new directory ``root``. Raises ProvisionError or HostCommandError.

    ``shared`` are the host directories that nodes see; ``ray_home`` is the one with Ray's environment. ``user_key`` is
    the authorized key of the cluster's user.
    """
    root.mkdir()
    base_layer.prepare_image(root, shared)
    base_layer.write_network_files(root / "etc", files.hosts(nodes))
    mounts = {**{path: path for path in shared}, base_layer.PROVISION: base_layer.STEPS}
    steps = ["env", *base_layer.settings(user_key, ray_home), *base_layer.provisioning()]
    base_layer.check(engine.build_image(root, steps, mounts))
