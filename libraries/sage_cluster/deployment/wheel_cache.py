"""Builds a project's wheel locally, and downloads its dependencies for the nodes' platform.

All wheels are cached, so nothing is built or downloaded twice. The nodes need neither pip nor internet access.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from sage_cluster.deployment.platform import NodePlatform, normalize_package_name
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.resolver import DEPENDENCY_ERROR_ADVICE, resolve_requirements, write_lines
from sage_cluster.deployment.source_tree import SourceTree
from sage_cluster.deployment.tools import PIP_COMMAND, build_pip_environ, run_tool
from sage_cluster.deployment.wheel import Wheel
from sage_cluster.errors import DeploymentError

MAX_CACHE_ENTRIES = 20
NO_REQUIREMENTS = Requirements()


class WheelCache:
    """A cache of built and downloaded wheels, stored in ``directory``.

    ``local_wheels_dir`` is an optional local directory for pip to use instead of a package index.
    ``replaceable_packages`` lists packages that are downloaded even if a node already has a version of them.
    """

    def __init__(
        self, directory: Path, local_wheels_dir: Path | None = None, replaceable_packages: Sequence[str] = ()
    ) -> None:
        self._replaceable_packages = set(map(normalize_package_name, replaceable_packages)) - {"ray"}
        self._directory = directory
        self._local_wheels_dir = local_wheels_dir
        if local_wheels_dir and not local_wheels_dir.is_dir():
            raise DeploymentError(
                "the directory of wheels does not exist",
                where=str(local_wheels_dir),
                fix="correct or remove deploy.wheels",
            )

    def build(self, tree: SourceTree) -> Path:
        """Build a wheel from the selected files of a source tree, and return its path. Raises DeploymentError."""

        with tempfile.TemporaryDirectory(prefix="sage-build-") as staging_dir:
            tree.copy_to(Path(staging_dir))

            def build_wheel_into(directory: Path) -> None:
                self._run_pip(["wheel", "--no-deps", "--wheel-dir", str(directory), staging_dir], f"build {tree.root}")

            # The cache key uses the digest of the copy, because the original tree may change during the build. It also
            # includes the Python version, because compiled extensions depend on it.
            cache_key = f"{sys.implementation.cache_tag}-{replace(tree, root=Path(staging_dir)).compute_digest()}"
            entry_dir = self._get_or_create_entry("built", cache_key, build_wheel_into)
        wheels = list(entry_dir.glob("*.whl"))
        if len(wheels) != 1:
            raise DeploymentError(
                f"the build produced {len(wheels)} wheels, expected one",
                where=str(entry_dir),
                fix="delete this directory of the cache, then try again",
            )
        return wheels[0]

    def fetch_dependencies(
        self, wheel: Wheel | None, platform: NodePlatform, requirements: Requirements = NO_REQUIREMENTS
    ) -> list[Path]:
        """Download the wheels that a node needs to install ``wheel`` and ``requirements``, and return their paths.

        Packages that the node already has keep their versions, because changing them could break Ray. Raises
        DeploymentError if the requirements need another version of such a package. The result is cached until the
        requirements change.
        """
        project_name = normalize_package_name(wheel.name) if wheel else ""
        packages_to_keep = tuple(
            package for package in platform.installed if package[0] not in {*self._replaceable_packages, project_name}
        )
        platform = replace(platform, installed=packages_to_keep)
        requirements_fingerprint = f"{wheel.name}{wheel.requires}" if wheel else ""
        requirements_fingerprint += str(requirements) if requirements != NO_REQUIREMENTS else ""
        # The "uv" prefix invalidates entries from earlier releases, which were resolved for the local platform.
        cache_key = hashlib.sha256(
            f"uv{requirements_fingerprint}{platform}{self._fingerprint_local_wheels()}".encode()
        ).hexdigest()

        def resolve_and_download(directory: Path) -> None:
            project_specifiers = [f"{project_name} @ {wheel.path.absolute().as_uri()}"] if wheel else []
            task_description = (
                f"resolve what {wheel.path.name} needs" if wheel else f"resolve {', '.join(requirements.names)}"
            )
            pins = resolve_requirements(
                replace(requirements, specifiers=(*requirements.specifiers, *project_specifiers)),
                platform,
                self._local_wheels_dir,
                task_description,
            )
            pins.pop(project_name, None)
            self.download(pins, platform, directory, requirements.options)

        return sorted(self._get_or_create_entry("needed", cache_key, resolve_and_download).glob("*.whl"))

    def download(
        self, pins: Mapping[str, str], platform: NodePlatform, directory: Path, index_options: Sequence[str] = ()
    ) -> None:
        """Download the wheels in ``pins`` into ``directory``, without their dependencies. Raises DeploymentError.

        Each value of ``pins`` is a requirement line with an exact version and hashes.
        """
        if not pins:
            return
        with tempfile.TemporaryDirectory(prefix="sage-fetch-") as temp_dir:
            write_lines(file := Path(temp_dir, "pins.txt"), [*index_options, *pins.values()])
            download_args = ["download", "--no-deps", "--require-hashes", "--dest", str(directory), "-r", str(file)]
            self._run_pip([*download_args, *platform.build_pip_options()], f"fetch {', '.join(pins)}")

    def _get_or_create_entry(self, subdirectory: str, key: str, populate: Callable[[Path], None]) -> Path:
        """Return the directory of a cache entry. A missing entry is created atomically by calling ``populate``."""
        entry_dir = self._directory / subdirectory / key[:32]
        if entry_dir.is_dir():
            os.utime(entry_dir)
            return entry_dir
        entry_dir.parent.mkdir(parents=True, exist_ok=True)
        partial_dir = Path(tempfile.mkdtemp(prefix=".half-", dir=entry_dir.parent))
        try:
            populate(partial_dir)
            if not entry_dir.is_dir():  # another process may have made it meanwhile
                partial_dir.rename(entry_dir)
        finally:
            shutil.rmtree(partial_dir, ignore_errors=True)
        entries = sorted(entry_dir.parent.glob("[!.]*"), key=lambda entry: entry.stat().st_mtime)
        for old_entry in entries[:-MAX_CACHE_ENTRIES]:
            shutil.rmtree(old_entry, ignore_errors=True)
        return entry_dir

    def _fingerprint_local_wheels(self) -> str:
        """Return the name, size and mtime of each local wheel as one string, for use in the cache key."""
        if not self._local_wheels_dir:
            return ""
        wheel_stats = sorted((path.name, path.stat()) for path in self._local_wheels_dir.glob("*.whl"))
        return " ".join(f"{name}:{stat.st_size}:{stat.st_mtime_ns}" for name, stat in wheel_stats)

    def _run_pip(self, arguments: Sequence[str], task_description: str) -> None:
        run_tool(
            [*PIP_COMMAND, *arguments],
            build_pip_environ(self._local_wheels_dir),
            task_description,
            DEPENDENCY_ERROR_ADVICE,
        )
