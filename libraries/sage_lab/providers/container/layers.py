"""The disks of container nodes.

A node's disk is a size-limited tmpfs, which is used as the writable layer of an overlay file system.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from sage_lab.ledger import Ledger
from sage_lab.machine import kernel

SHARED_DIRECTORY_LAYER_NAME = "_shared"  # no node has an underscore in its name


class FileSystemLayers:
    """The file system layers of a lab. Each mount is recorded for cleanup before it is created."""

    def __init__(self, directory: Path, ledger: Ledger) -> None:
        self._lab_directory = directory
        self._ledger = ledger

    def get_layer_directory(self, name: str) -> Path:
        """Return the directory of a layer. ``name`` is a node name or ``base``."""
        return self._lab_directory / "layers" / name

    def get_bundle_directory(self, name: str) -> Path:
        """Return a node's OCI bundle directory, which holds its root file system and specification."""
        return self._lab_directory / "bundles" / name

    def mount(self, source: str, target: Path, filesystem_type: str, options: str) -> None:
        """Create the target directory and mount a file system on it."""
        target.mkdir(parents=True, exist_ok=True)
        self._ledger.record("mount", target)
        kernel.mount(source, target, filesystem_type, options=options)

    @property
    def shared_directory(self) -> Path:
        """The directory that all nodes share."""
        return self.get_layer_directory(SHARED_DIRECTORY_LAYER_NAME)

    def mount_shared_directory(self, size_bytes: int) -> None:
        """Mount a world-writable tmpfs of ``size_bytes`` bytes on the directory that all nodes share."""
        self.mount("tmpfs", self.shared_directory, "tmpfs", f"mode=1777,size={size_bytes}")

    def mount_overlay(self, lower_directories: str, writable_layer: Path, target: Path) -> None:
        """Mount an overlay file system on ``target``, with ``writable_layer`` as its writable layer.

        ``lower_directories`` is a colon-separated list of the read-only layers.
        """
        for subdirectory in ("upper", "work"):
            (writable_layer / subdirectory).mkdir(exist_ok=True)
        (writable_layer / "upper").chmod(0o755)
        self.mount(
            "overlay",
            target,
            "overlay",
            f"lowerdir={lower_directories},upperdir={writable_layer}/upper,workdir={writable_layer}/work",
        )

    def get_disk_usage(self, node_name: str) -> tuple[int, int]:
        """Return the used and total bytes of a node's disk."""
        usage = shutil.disk_usage(self.get_layer_directory(node_name))
        return usage.used, usage.total
