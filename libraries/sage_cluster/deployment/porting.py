"""Fits an installed release to another platform, keeping the version of every package.

The release comes from a node, so only validated names and versions reach pip, which fetches wheels and builds nothing.
"""

from __future__ import annotations

import csv
import email
import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from email.message import Message
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from sage_cluster.config.schema import DeployConfig
from sage_cluster.deployment.exported import ExportedRelease
from sage_cluster.deployment.package import Package, make_package
from sage_cluster.deployment.platform import NodePlatform
from sage_cluster.deployment.wheel import PackageFile, Wheel, get_install_path, read_wheel
from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.errors import DeploymentError

METADATA_PATH_PATTERN = re.compile(r"site/([^/]+)\.dist-info/(METADATA|WHEEL|RECORD)")
MAX_METADATA_BYTES = 20_000_000
BUILD_ADVICE = "build the project for this platform with 'sage-cluster deploy'"


@dataclass(frozen=True)
class _Distribution:
    """A package inside a release, described by the files of its .dist-info directory."""

    files: dict[str, PackageFile]

    @property
    def version(self) -> Version:
        return Version(self.read_headers("METADATA").get("Version", ""))

    @property
    def requirements(self) -> list[str]:
        return [str(line) for line in self.read_headers("METADATA").get_all("Requires-Dist", [])]

    def runs_on(self, platform: NodePlatform) -> bool:
        return bool(platform.choose_wheel(map(str, self.read_headers("WHEEL").get_all("Tag", ["py3-none-any"]))))

    def list_paths(self) -> set[str]:
        rows = csv.reader(self.files["RECORD"].read_bytes().decode().splitlines())
        return {get_install_path(Path("RECORD"), row[0]) for row in rows if row}

    def read_headers(self, name: str) -> Message:
        return email.message_from_bytes(self.files[name].read_bytes() if name in self.files else b"")


def port_release(
    exported: ExportedRelease, requirements: Sequence[str], platform: NodePlatform, settings: DeployConfig
) -> Package:
    """Return a release's package for a platform, under the same name. Raises DeploymentError.

    Compiled packages are replaced by the platform's wheels. Required packages that the exporting node has installed,
    and the platform lacks, are added. ``requirements`` are those that no package of the release declares.
    """
    package = exported.package
    if exported.platform == platform:
        return package
    exported.download([file.digest for file in package.files if METADATA_PATH_PATTERN.fullmatch(file.path)])
    port = _Port(exported.platform, platform, settings)
    try:
        port.replace_compiled(_find_distributions(package.files))
        port.add_missing(requirements)
    except (ValueError, KeyError, csv.Error) as error:
        raise DeploymentError(f"the release's metadata is invalid: {str(error)[:200]!a}", fix=BUILD_ADVICE) from error
    if not port.wheels:
        return package

    def make_remainder(files: Sequence[PackageFile]) -> Wheel:
        kept = tuple(file for file in files if file.path not in port.replaced_paths)
        return Wheel(Path(), "", "", (), kept, package.imports, package.entry_points, package.scripts)

    shared = package.dependencies.files
    ported = make_package(make_remainder(package.files[len(shared) :]), [make_remainder(shared), *port.wheels])
    return replace(ported, name=package.name)


class _Port:
    """Collects the wheels that a release needs on the platform ``target``, and the files that they replace."""

    def __init__(self, source: NodePlatform, target: NodePlatform, settings: DeployConfig) -> None:
        self.wheels: list[Wheel] = []
        self.replaced_paths: set[str] = set()
        self._source, self._target, self._settings = source, target, settings
        self._distributions: dict[str, _Distribution] = {}

    def replace_compiled(self, distributions: dict[str, _Distribution]) -> None:
        self._distributions |= distributions
        for name, distribution in distributions.items():
            if distribution.runs_on(self._target):
                continue
            # A private package may share its name with a stranger's, so the index must have this very build.
            original = self._fetch(pin := f"{name}=={distribution.version}", self._source)
            if distribution.files["RECORD"].digest not in {file.digest for file in original.members}:
                raise DeploymentError(
                    f"{pin} does not run on {self._target.summary}, and is not the index's package of that name",
                    fix=BUILD_ADVICE,
                )
            self.replaced_paths |= distribution.list_paths()
            self._add(pin)

    def add_missing(self, requirements: Sequence[str]) -> None:
        installed, source_versions = dict(self._target.installed), dict(self._source.installed)
        queue, seen = [(line, "") for line in (*requirements, *self._distributions)], set()
        for line, parent_extra in queue:
            requirement = Requirement(line)
            name, marker = canonicalize_name(requirement.name, validate=True), requirement.marker
            if marker and not marker.evaluate({**self._target.marker_environment, "extra": parent_extra}):
                continue
            if name not in self._distributions:
                if name in installed and requirement.specifier.contains(installed[name], prereleases=True):
                    continue
                if name == "ray" or requirement.url:
                    raise DeploymentError(f"the release needs another {name} than the node has", fix=BUILD_ADVICE)
                self._add(_format_pin(name, requirement, source_versions.get(name)))
            for extra in {"", *requirement.extras}:
                if (name, extra) not in seen:
                    seen.add((name, extra))
                    queue += [(each, extra) for each in self._distributions[name].requirements]

    def _add(self, pin: str) -> None:
        self.wheels.append(wheel := self._fetch(pin, self._target))
        self._distributions |= _find_distributions(wheel.members)

    def _fetch(self, pin: str, platform: NodePlatform) -> Wheel:
        # pip takes a line that ends like an archive for a local file, and the brackets prevent that.
        line = re.sub(r"^([a-z0-9-]+)(.*)", r"\1 (\2)", pin)
        wheels_dir = Path(self._settings.wheels).absolute() if self._settings.wheels else None
        return read_wheel(WheelCache(Path(self._settings.cache), wheels_dir).fetch_wheel(line, platform))


def _format_pin(name: str, requirement: Requirement, source_version: str | None) -> str:
    if source_version and requirement.specifier.contains(Version(source_version), prereleases=True):
        return f"{name}=={Version(source_version)}"
    if not re.fullmatch(r"[\w.*+!<>=~,]*", str(requirement.specifier)):  # "===" accepts any text
        raise ValueError(str(requirement))
    return f"{name}{requirement.specifier or '>=0'}"


def _find_distributions(files: Sequence[PackageFile]) -> dict[str, _Distribution]:
    distributions: dict[str, _Distribution] = {}
    for file in files:
        if match := METADATA_PATH_PATTERN.fullmatch(file.path):
            if file.size > MAX_METADATA_BYTES:
                raise ValueError(file.path)
            name = canonicalize_name(match[1].rpartition("-")[0], validate=True)
            distributions.setdefault(name, _Distribution({})).files[match[2]] = file
    return distributions
