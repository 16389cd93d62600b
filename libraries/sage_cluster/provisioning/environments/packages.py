"""Resolves and downloads the packages of a Python and Ray environment, and caches the verified files locally."""

from __future__ import annotations

import hashlib
import json
import shutil
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from sage_cluster.config.schema import DeployConfig
from sage_cluster.deployment.indexes import add_known_login
from sage_cluster.deployment.requirements import Requirements, get_ray_serve_constraints
from sage_cluster.deployment.resolver import Resolver
from sage_cluster.deployment.tools import report_download, run_tool
from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.errors import DeploymentError
from sage_cluster.provisioning.environments.lock import CONDA_SUBDIR_BY_ARCH, EnvironmentLockfile, Platform

CONDA_INSTALLER_NAME = "micromamba"
PACKAGING_TOOLS = (CONDA_INSTALLER_NAME, "pip", "uv")
INSTALL_ERROR_ADVICE = (
    "check cluster.python_version and cluster.ray_version; without internet access, "
    "name a mirror in deploy.conda_channel and pip's settings, or a directory of packages in deploy.wheels"
)


class PackageCache:
    """The local cache of conda packages and wheels for installing Python and Ray. Methods may raise DeploymentError."""

    def __init__(self, settings: DeployConfig, report: Callable[[str], None]) -> None:
        self._cache_dir, self._channel, self._report = Path(settings.cache).absolute(), settings.conda_channel, report
        self._packages_dir = self._cache_dir / "packages"
        self._offline_dir = Path(settings.wheels).absolute() if settings.wheels else None
        self._wheel_cache = WheelCache(self._cache_dir, self._offline_dir, report=report)

    def resolve_lockfile(self, requested_python: str, requested_ray: str, platform: Platform) -> EnvironmentLockfile:
        """Return a lock file that pins all packages for the given Python and Ray versions. The result is cached."""
        lockfile_path = self._cache_dir / f"locks/python{requested_python}-ray{requested_ray}-{platform}.json"
        with suppress(OSError, ValueError):
            return EnvironmentLockfile.model_validate_json(lockfile_path.read_bytes())
        self._report(f"resolving Python {requested_python} and Ray {requested_ray} for {platform}")
        is_offline = self._offline_dir and any(self._offline_dir.glob(f"{CONDA_INSTALLER_NAME}-*"))
        conda_specs = [
            f"python {requested_python}.*",
            "python_abi * *_cp3" + requested_python.split(".")[1],
            *PACKAGING_TOOLS,
        ]  # not free-threaded
        package_source_args = self._channel, str(self._offline_dir) if is_offline else ""
        conda_packages = _run_conda_helper(
            f"find Python {requested_python}",
            "solve",
            *package_source_args,
            conda_specs,
            CONDA_SUBDIR_BY_ARCH[platform.machine],
            f"2.{platform.glibc_minor}",
        )
        python_version = next(
            name.rsplit("-", 2)[1] for name in conda_packages if name.rsplit("-", 2)[0].endswith("/python")
        )
        node_platform = platform.to_node_platform(python_version)
        requirements = Requirements((f"ray[default]=={requested_ray}.*",), get_ray_serve_constraints(requested_ray))
        settings = self._wheel_cache.index_settings.with_options(["--only-binary :all:"])
        task_description = f"find Ray {requested_ray} for Python {python_version}"
        lock = Resolver(node_platform, settings, task_description, INSTALL_ERROR_ADVICE).resolve(requirements)
        logins = " ".join(settings.values.values())
        cached_digest_by_name = {
            package.file_name: digest
            for package in lock.values()
            if f"sha256:{(digest := compute_file_digest(self._packages_dir / package.file_name))}" in package.hashes
        }
        pins = [
            replace(package, url=add_known_login(package.url, logins)).requirement_line
            for package in lock.values()
            if package.file_name not in cached_digest_by_name
        ]
        with self._make_temp_dir() as temp_dir:
            self._wheel_cache.download(pins, node_platform, temp_dir)
            fetched_digest_by_name = {
                path.name: compute_file_digest(path.replace(self._packages_dir / path.name))
                for path in list(temp_dir.iterdir())
            }
            # Sorted, because the environment's name must not depend on what was cached.
            digest_by_wheel_name = dict(sorted((cached_digest_by_name | fetched_digest_by_name).items()))
            ray_version = next(name.split("-")[1] for name in digest_by_wheel_name if name.startswith("ray-"))
            lockfile = EnvironmentLockfile(
                python=python_version, ray=ray_version, conda=conda_packages, wheels=digest_by_wheel_name
            )
            lockfile_path.parent.mkdir(exist_ok=True)
            lockfile_path.write_text(lockfile.model_dump_json(indent=1), encoding="utf-8")
        return lockfile

    def fetch_files(self, lockfile: EnvironmentLockfile, platform: Platform) -> dict[Path, str]:
        """Download a lock file's packages to the cache, and return ``{local path: SHA-256}`` for the files to send.

        The micromamba installer comes first. Intact files in the cache are not downloaded again.
        """
        with self._make_temp_dir() as temp_dir:
            missing_digest_by_name = {
                name: locked_digest
                for name, locked_digest in lockfile.digest_by_file_name.items()
                if compute_file_digest(self._packages_dir / name) != locked_digest
            }
            if missing_digest_by_name:
                self._fetch_missing_files(lockfile, platform, missing_digest_by_name, temp_dir)
            digest_by_path = {
                self._packages_dir / name: digest for name, digest in lockfile.digest_by_file_name.items()
            }
            installer_archive = next(
                path for path in digest_by_path if path.name.startswith(f"{CONDA_INSTALLER_NAME}-")
            )
            installer_path = (
                self._cache_dir / "installers" / digest_by_path.pop(installer_archive) / CONDA_INSTALLER_NAME
            )
            if not installer_path.is_file():
                _run_conda_helper(f"unpack {installer_archive.name}", "extract", str(installer_archive), str(temp_dir))
                installer_path.parent.mkdir(parents=True, exist_ok=True)
                (temp_dir / "bin" / CONDA_INSTALLER_NAME).replace(installer_path)
        return {installer_path: compute_file_digest(installer_path), **digest_by_path}

    def _fetch_missing_files(
        self, lockfile: EnvironmentLockfile, platform: Platform, missing_digest_by_name: dict[str, str], temp_dir: Path
    ) -> None:
        for name in missing_digest_by_name:
            if self._offline_dir and (self._offline_dir / name).is_file():
                shutil.copyfile(self._offline_dir / name, temp_dir / name)
        names_to_download = {name for name in missing_digest_by_name if not (temp_dir / name).exists()}
        if conda_packages := [name for name in lockfile.conda if Path(name).name in names_to_download]:
            with report_download(self._report, f"fetching Python in {len(conda_packages)} packages", temp_dir):
                _run_conda_helper(
                    f"fetch Python {lockfile.python}", "download", self._channel, conda_packages, str(temp_dir)
                )
        pins = [
            f"{'=='.join(name.split('-')[:2])} --hash=sha256:{missing_digest_by_name[name]}"
            for name in names_to_download & {*lockfile.wheels}
        ]
        self._wheel_cache.download(pins, platform.to_node_platform(lockfile.python), temp_dir)
        for name, digest in missing_digest_by_name.items():
            if compute_file_digest(temp_dir / name) != digest:
                raise DeploymentError(
                    "the package does not have its locked SHA-256; nothing was sent",
                    where=name,
                    fix="replace the file in deploy.wheels or on your mirror, then try again",
                )
            (temp_dir / name).replace(self._packages_dir / name)

    @contextmanager
    def _make_temp_dir(self) -> Iterator[Path]:
        try:
            self._packages_dir.mkdir(parents=True, exist_ok=True)
            with TemporaryDirectory(prefix=".half-", dir=self._cache_dir) as directory:
                yield Path(directory)
        except OSError as error:
            raise DeploymentError(
                f"the cache cannot be used: {error}", where=str(self._cache_dir), fix="make room, or set deploy.cache"
            ) from error


def compute_file_digest(path: Path) -> str:
    """Return a file's SHA-256, or "" if the file does not exist."""
    with suppress(FileNotFoundError), path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
    return ""


def _run_conda_helper(task_description: str, *function_and_args: object) -> Any:  # noqa: ANN401 - JSON
    argv = [sys.executable, "-P", str(Path(__file__).with_name("conda.py"))]
    return json.loads(
        run_tool(
            argv, {"SAGE_CONDA_REQUEST": json.dumps(function_and_args)}, task_description, INSTALL_ERROR_ADVICE
        ).stdout
    )
