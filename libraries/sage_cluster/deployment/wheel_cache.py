"""Builds a project's wheel locally, and downloads its dependencies for the nodes' platform.

All wheels are cached, so nothing is built or downloaded twice. The nodes need neither pip nor internet access.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from functools import cached_property, partial
from pathlib import Path

from sage_cluster.deployment import builder
from sage_cluster.deployment.git_logins import build_git_environ, list_private_requirements, remove_git_logins
from sage_cluster.deployment.indexes import IndexSettings
from sage_cluster.deployment.lockfile import LockedPackage
from sage_cluster.deployment.locking import lock_requirements
from sage_cluster.deployment.platform import NodePlatform, normalize_package_name
from sage_cluster.deployment.replaceable import Replaceable
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.resolver import DEPENDENCY_ERROR_ADVICE, Resolver
from sage_cluster.deployment.source_tree import SourceTree, read_source_tree
from sage_cluster.deployment.tools import PIP_COMMAND, report_download, run_tool, write_lines
from sage_cluster.deployment.wheel import Wheel
from sage_cluster.errors import DeploymentError

MAX_CACHE_ENTRIES = 20
MAX_PORTED_WHEELS = 500
NO_REQUIREMENTS = Requirements()
DEPENDENCY_FILE_PATTERNS = ("*.toml", "*.lock", "setup.py", "setup.cfg", "requirements*.txt")


class WheelCache:
    """A cache of built and downloaded wheels, stored in ``directory``.

    ``local_wheels_dir`` is an optional local directory for pip to use instead of a package index.
    ``replaceable_packages`` has the entries of deploy.replaceable.
    ``read_tree`` selects the files of a dependency that is a local directory. ``report`` receives progress.
    """

    def __init__(
        self,
        directory: Path,
        local_wheels_dir: Path | None = None,
        replaceable_packages: Sequence[str] = (),
        read_tree: Callable[[Path], SourceTree] = read_source_tree,
        report: Callable[[str], None] = lambda _: None,
    ) -> None:
        self._report = report
        self._replaceable_packages = replaceable_packages
        self._directory, self._read_tree = directory.absolute(), read_tree
        self._local_wheels_dir = local_wheels_dir
        if local_wheels_dir and not local_wheels_dir.is_dir():
            raise DeploymentError(
                "the directory of wheels does not exist",
                where=str(local_wheels_dir),
                fix="correct or remove deploy.wheels",
            )

    @cached_property
    def index_settings(self) -> IndexSettings:
        return IndexSettings.read(self._local_wheels_dir)

    def build(self, tree: SourceTree, python: str = sys.executable) -> Path:
        """Build a wheel from the selected files of a source tree, and return its path. Raises DeploymentError."""
        repository, path_in_repository, commit = builder.query_git(tree.root) or ("", "", "")
        with tempfile.TemporaryDirectory(prefix="sage-build-") as staging_dir:
            tree.copy_to(copy := Path(staging_dir, path_in_repository))

            def build_wheel_into(directory: Path) -> None:
                if repository:
                    builder.clone_history(repository, Path(staging_dir))
                builder.build_directory(tree.root, copy, python, self.index_settings, directory)

            # The cache key uses the digest of the copy, because the original tree may change during the build. It also
            # includes the Python version, because compiled extensions depend on it.
            cache_key = f"{sys.implementation.cache_tag}{python}{commit}{replace(tree, root=copy).compute_digest()}"
            return _get_only_wheel(self._get_or_create_entry("built", cache_key, build_wheel_into))

    def fetch_dependencies(
        self, wheel: Wheel | None, platform: NodePlatform, requirements: Requirements = NO_REQUIREMENTS
    ) -> list[Path]:
        """Download the wheels that a node needs to install ``wheel`` and ``requirements``, and return their paths.

        Packages that the node already has keep their versions, unless they are replaceable. Raises
        DeploymentError if the requirements need another version of such a package. The result is cached until the
        requirements change.
        """
        project_name = normalize_package_name(wheel.name) if wheel else ""
        replaceable = Replaceable.read(self._replaceable_packages)
        packages_to_keep = tuple(
            package for package in platform.installed if package[0] not in {*replaceable.names, project_name}
        )
        platform = replace(platform, installed=packages_to_keep)
        fingerprint = f"{wheel.name}{wheel.requires}" if wheel else ""
        # The prefix invalidates entries from earlier releases, which may have a package from the wrong source.
        cache_key = f"locked-2{fingerprint}{requirements}{platform}{replaceable}{self._fingerprint_local_wheels()}"

        def lock_and_download(directory: Path) -> None:
            own = [f"{project_name} @ {wheel.path.absolute().as_uri()}"] if wheel else []
            wanted = ", ".join([*(str(project.file) for project in requirements.projects), *requirements.names])
            task = f"resolve what {wheel.path.name} needs" if wheel else f"resolve {wanted or 'the requirements'}"
            everything = replace(requirements, specifiers=(*requirements.specifiers, *own))
            warnings: list[str] = []
            private = list_private_requirements(wheel.requires if wheel else (), {})
            resolver = Resolver(platform, self.index_settings, task, private_requirements=private)
            lock = lock_requirements(everything, resolver, replaceable, warnings.append)
            lock.pop(project_name, None)
            paths = [package.local_path for package in lock.values() if package.has_own_source and package.local_path]
            watched = [*paths, *(path for project in requirements.projects for path in project.directories)]
            record = {
                "local": paths,
                "watched": watched,
                "fingerprint": _fingerprint_files(watched),
                "warnings": warnings,
            }
            (directory / "local.json").write_text(json.dumps(record, default=str), encoding="utf-8")
            self._fetch_files(lock.values(), platform, requirements, directory)

        entry_dir = self._get_or_create_entry("needed", cache_key, lock_and_download)
        record = json.loads((entry_dir / "local.json").read_bytes())
        if record["fingerprint"] != _fingerprint_files(map(Path, record["watched"])):
            shutil.rmtree(entry_dir)
            entry_dir = self._get_or_create_entry("needed", cache_key, lock_and_download)
            record = json.loads((entry_dir / "local.json").read_bytes())
        for warning in record["warnings"]:
            self._report(warning)
        trees = [self._read_tree(path) for path in map(Path, record["local"]) if path.is_dir()]
        return [
            *sorted(entry_dir.glob("*.whl")),
            *(builder.build_for_platform(partial(self.build, tree), platform) for tree in trees),
        ]

    def fetch_wheel(self, requirement: str, platform: NodePlatform) -> Path:
        """Return the index's wheel for one requirement, without its dependencies. Raises DeploymentError."""
        key = f"{requirement}{replace(platform, installed=())}{self._fingerprint_local_wheels()}"
        download = partial(self.download, [requirement], platform)
        return _get_only_wheel(self._get_or_create_entry("ported", key, download, MAX_PORTED_WHEELS))

    def download(
        self, lines: Sequence[str], platform: NodePlatform, directory: Path, settings: IndexSettings | None = None
    ) -> None:
        """Download the wheel of each requirement line into ``directory``. Raises DeploymentError."""
        argv = [*PIP_COMMAND, "download", "--no-deps", "--dest", str(directory), *platform.build_pip_options(), "-r"]
        if not lines:
            return
        directory.mkdir(parents=True, exist_ok=True)
        with (
            tempfile.TemporaryDirectory(prefix=".fetch-", dir=directory) as temp_dir,
            report_download(self._report, f"fetching {len(lines)} wheels", directory),
        ):
            for has_hash in (True, False):  # pip wants a hash in every line of a file, or in none
                if group := [line for line in lines if ("--hash" in line) == has_hash]:
                    environ = (settings or self.index_settings).build_pip_environ() | {"PIP_CONSTRAINT": os.devnull}
                    task = f"fetch {', '.join(line.split()[0] for line in group)}"
                    file = write_lines(Path(temp_dir, "pins.txt"), group)
                    run_tool([*argv, file], environ | {"TMPDIR": temp_dir}, task, DEPENDENCY_ERROR_ADVICE)

    def _fetch_files(
        self, packages: Iterable[LockedPackage], platform: NodePlatform, requirements: Requirements, directory: Path
    ) -> None:
        """Put a wheel of each package into ``directory``, except of those that are local directories."""
        tables = [table for project in requirements.projects for table in project.uv_settings]
        hosts = [f"--trusted-host {host}" for table in tables for host in table.get("allow-insecure-host", ())]
        settings, lines = self.index_settings.with_options([*requirements.options, *hosts]), []

        def build_source(package: LockedPackage, python: str) -> Path:
            def build_wheel_into(target: Path) -> None:
                with tempfile.TemporaryDirectory(prefix="sage-build-") as temp_dir:
                    source, name = [package.requirement_line], f"{package.name} {package.version}"
                    file = write_lines(Path(temp_dir, "source.txt"), remove_git_logins(source))
                    builder.build_with_pip(["-r", file], python, settings, target, name, build_git_environ(source))

            key = f"{sys.implementation.cache_tag}{python}{package}"
            return _get_only_wheel(self._get_or_create_entry("built", key, build_wheel_into))

        sources = []
        for package in packages:
            local_copy = self._local_wheels_dir and self._local_wheels_dir / package.file_name
            if package.file_name.endswith(".whl"):
                url = local_copy.as_uri() if local_copy and package.hashes and local_copy.is_file() else package.url
                lines.append(replace(package, url=url).requirement_line)
                if not platform.choose_wheel([package.file_name]):
                    raise DeploymentError(
                        f"{package.file_name} does not run on {platform.summary}", fix=f"name another {package.name}"
                    )
            elif not (package.local_path and package.local_path.is_dir()):
                sources.append(package)
        for package in sources:  # first, because a build is likelier to fail than a download of gigabytes
            shutil.copy(builder.build_for_platform(partial(build_source, package), platform), directory)
        self.download(lines, platform, directory, settings)

    def _get_or_create_entry(
        self, subdirectory: str, key: str, populate: Callable[[Path], None], max_entries: int | None = None
    ) -> Path:
        """Return the directory of a cache entry. A missing entry is created atomically by calling ``populate``."""
        entry_dir = self._directory / subdirectory / hashlib.sha256(key.encode(errors="replace")).hexdigest()[:32]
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
        for old_entry in entries[: -(max_entries or MAX_CACHE_ENTRIES)]:
            shutil.rmtree(old_entry, ignore_errors=True)
        return entry_dir

    def _fingerprint_local_wheels(self) -> str:
        """Return the name, size and mtime of each local wheel as one string, for use in the cache key."""
        if not self._local_wheels_dir:
            return ""
        wheel_stats = sorted((path.name, path.stat()) for path in self._local_wheels_dir.glob("*.whl"))
        return " ".join(f"{name}:{stat.st_size}:{stat.st_mtime_ns}" for name, stat in wheel_stats)


def _get_only_wheel(entry_dir: Path) -> Path:
    wheels = list(entry_dir.glob("*.whl"))
    if len(wheels) != 1:
        raise DeploymentError(
            f"the build produced {len(wheels)} wheels, expected one",
            where=str(entry_dir),
            fix="delete this directory of the cache, then try again",
        )
    return wheels[0]


def _fingerprint_files(paths: Iterable[Path]) -> list[str]:
    """Return values that change with these archives, and with the files of dependencies in these directories."""
    values = []
    for path in paths:
        files = sorted(file for pattern in DEPENDENCY_FILE_PATTERNS for file in path.glob(pattern) if file.is_file())
        values += [hashlib.sha256(file.read_bytes()).hexdigest() for file in files]
        values += [f"{path.stat().st_size}:{path.stat().st_mtime_ns}"] if path.is_file() else []
    return values
