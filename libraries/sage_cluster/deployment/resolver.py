"""Resolves dependencies for a node's platform with uv.

pip cannot be used, because it evaluates environment markers for the local machine instead of the node.
"""

from __future__ import annotations

import json
import os
import re
import sys
import tempfile
import tomllib
import zipfile
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.version import VERSION_PATTERN

from sage_cluster.deployment.git_logins import build_git_environ, remove_git_logins
from sage_cluster.deployment.indexes import IndexSettings
from sage_cluster.deployment.lockfile import Lock, LockedPackage, select_packages
from sage_cluster.deployment.platform import NodePlatform, normalize_package_name
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.tools import UV_COMMAND, run_tool, write_lines
from sage_cluster.errors import DeploymentError

DEPENDENCY_ERROR_ADVICE = (
    "put the missing wheels into a directory and name it in deploy.wheels, "
    "or correct the project or its requirements (a constraint is what the node has installed, "
    "unless deploy.replaceable names it)"
)
RAY_PIN_ADVICE = (
    "a deployment cannot replace Ray: let the requirement allow ray=={}, "
    "or upgrade the cluster to the required release first"
)
UV_COMPILE_COMMAND = (*UV_COMMAND, "pip", "compile", "--python", sys.executable, "--format=pylock.toml", "--no-cache")
_PACKAGE_NAME_PATTERN = re.compile(r"[0-9a-z]([0-9a-z-]*[0-9a-z])?")
_PACKAGE_VERSION_PATTERN = re.compile(VERSION_PATTERN, re.VERBOSE | re.IGNORECASE)
_RAY_REQUIREMENT_PATTERN = re.compile(r"(?<![\w-])ray(?:\[[\w,-]+\])?((?:,?(?:[<>]=?|[=!]=)\d+(?:\.\d+)*)+)")
_MISSING_EXTRA_PATTERN = re.compile(r"The package `([\w.-]+)[^`]*` does not have an extra")
_OWN_SOURCE_PATTERN = re.compile(r"conflicting URLs for package `([\w.-]+)")


@dataclass(frozen=True)
class Resolver:
    """One call of uv. By default it chooses among indexes as pip does, and reads none of uv's configuration.

    ``uv_directory`` is a uv project whose configuration applies. ``locked`` has packages that are already chosen.
    ``index_by_package`` restricts each of its packages to one index, and ``has_index_sources`` says that the uv
    project does so. ``preferred`` has the versions of installed packages that may be replaced if necessary.
    ``private_requirements`` have git logins that uv would find in a project's own files.
    """

    platform: NodePlatform
    settings: IndexSettings
    task_description: str
    error_advice: str = DEPENDENCY_ERROR_ADVICE
    arguments: Sequence[str] = ()
    uv_directory: Path | None = None
    locked: Mapping[str, LockedPackage] = field(default_factory=dict)
    index_by_package: Mapping[str, str] = field(default_factory=dict)
    has_index_sources: bool = False
    preferred: Mapping[str, str] = field(default_factory=dict)
    private_requirements: Sequence[str] = ()

    def resolve(self, requirements: Requirements) -> Lock:
        """Return the needed packages that are neither installed nor locked, by name. Raises DeploymentError."""
        # The names and versions come from a node, which must not be able to inject an option or a URL into the file.
        versions = {
            name: version
            for name, version in [*self.platform.installed, *((name, one.version) for name, one in self.locked.items())]
            if _is_valid_pin(name, version)
        }
        # A stub has no extras, and conflicts with a package's own source.
        unstubbed = {
            normalize_package_name(one.name) for one in map(Requirement, requirements.specifiers) if one.extras
        }
        unstubbed |= {name for name, package in self.locked.items() if package.has_own_source}
        replaced: set[str] = set()
        with tempfile.TemporaryDirectory(prefix="sage-resolve-") as temp_dir:
            while True:
                pins = [
                    self._pin(name, versions)
                    if name in unstubbed
                    else _write_stub_wheel(temp_dir, name, versions[name])
                    for name in {*versions, *(unstubbed & {*self.locked})} - replaced
                ]
                try:
                    output, warnings = self._run_uv(Path(temp_dir), requirements, pins)
                except DeploymentError as error:
                    names = {*_OWN_SOURCE_PATTERN.findall(error.what)} & {*versions} - {"ray", *self.locked, *replaced}
                    replaced |= names
                    if names:
                        continue
                    if "ray" in versions and _excludes_ray(error.what, versions["ray"]):
                        error.fix = RAY_PIN_ADVICE.format(versions["ray"])
                    for name in sorted(versions.keys() & re.findall(r"([\w-]+)[<>=\[]", error.what)):
                        error.what += f"\nthe {'lock' if name in self.locked else 'node'} has {name}=={versions[name]}"
                    raise
                if not (names := {*_MISSING_EXTRA_PATTERN.findall(warnings)} & {*versions} - unstubbed):
                    break
                unstubbed |= names
            # Paths are relative to the output file, or without one to uv's working directory.
            base = self.uv_directory if self.uv_directory and not self.preferred else Path(temp_dir)
            packages = select_packages(tomllib.loads(output), base, self.platform)
        present = {*dict(self.platform.installed), *self.locked} - replaced
        return {name: package for name, package in packages.items() if name not in present}

    def find_files(self, versions: Mapping[str, str], hashes: Mapping[str, tuple[str, ...]]) -> Lock:
        """Look up the files of locked versions that the node lacks. ``hashes`` has the locked digests, by file name."""
        node = self.allow_replacing(self.index_by_package)
        kept = {name: LockedPackage(name, version, "") for name, version in versions.items() & node.preferred.items()}
        present = {*node.platform.installed, *node.preferred.items()}
        pins = tuple(f"{name}=={version}" for name, version in versions.items() if (name, version) not in present)
        resolver = replace(self, platform=replace(self.platform, installed=()), locked={}, arguments=["--no-deps"])
        found = resolver.resolve(Requirements(pins)) if pins else {}
        return kept | {name: replace(one, hashes=hashes.get(one.file_name, one.hashes)) for name, one in found.items()}

    def allow_replacing(self, names: Container[str]) -> Resolver:
        """Return a resolver that ignores the node's copies of these packages, except of Ray."""
        installed = tuple(entry for entry in self.platform.installed if entry[0] not in names or entry[0] == "ray")
        preferred = {name: version for name, version in self.preferred.items() if name not in names}
        return replace(self, platform=replace(self.platform, installed=installed), preferred=preferred)

    def _pin(self, name: str, versions: Mapping[str, str]) -> str:
        """Pin a package to its real files. The index has torch 2.1.0, but not a node's 2.1.0+cu118."""
        package = self.locked.get(name)
        return f"{name} @ {package.url}" if package and package.url else f"{name}=={versions[name].partition('+')[0]}"

    def _choose_indexes(self, directory: Path) -> IndexSettings:
        """Return the settings for uv. pip's no-index turns off pip's indexes, but not a package's own index."""
        has_own_indexes = self.index_by_package or self.has_index_sources
        if self.settings.has_wheels_dir or not (has_own_indexes and self.settings.is_enabled("no-index")):
            return self.settings
        (empty_index := directory / "no-index").mkdir(exist_ok=True)
        return self.settings.with_options(["--no-index=0"]).with_index_urls([empty_index.as_uri()])

    def _run_uv(self, directory: Path, requirements: Requirements, pins: list[str]) -> tuple[str, str]:
        settings = self._choose_indexes(directory)
        lines = [*settings.format_for_uv(), "-c constraints.txt", *requirements.sources]
        write_lines(directory / "constraints.txt", remove_git_logins([*pins, *requirements.constraints]))
        argv = [*UV_COMPILE_COMMAND, *self.arguments, *["--prerelease=allow"] * self.settings.is_enabled("pre")]
        argv += [] if "--universal" in self.arguments else self.platform.build_uv_options()
        environ = self.settings.build_uv_environ()
        environ |= build_git_environ(
            [
                *pins,
                *requirements.constraints,
                *requirements.sources,
                *requirements.specifiers,
                *self.private_requirements,
            ]
        )
        if self.private_requirements:
            argv += [
                "--overrides",
                write_lines(directory / "overrides.txt", remove_git_logins(self.private_requirements)),
            ]
        if self.index_by_package and not settings.has_wheels_dir:
            project = self._format_project(remove_git_logins(requirements.specifiers))
            argv.append(write_lines(directory / "pyproject.toml", project))
        else:
            lines += requirements.specifiers
        if settings != self.settings:  # the empty index also replaces the default one of uv's configuration
            environ["UV_DEFAULT_INDEX"] = settings.index_urls[-1]
        if not self.uv_directory:
            argv.append("--no-config")
            environ |= dict.fromkeys(["UV_DEFAULT_INDEX", "UV_INDEX_URL"] * ("index-url" in settings.values))
            environ["UV_INDEX_STRATEGY"] = None if os.environ.get("UV_INDEX") else "unsafe-best-match"
        argv.append(write_lines(directory / "requirements.txt", remove_git_logins(lines)))
        if self.preferred:  # uv prefers the versions in an existing output file
            argv += ["--output-file", write_lines(directory / "pylock.toml", _format_preferences(self.preferred))]
        run = partial(
            run_tool,
            task_description=self.task_description,
            error_advice=self.error_advice,
            cwd=self.uv_directory or directory,
        )
        if not self.uv_directory and any(url.startswith("http") for url in settings.extra_index_urls):
            # Choosing among indexes, uv skips one that refuses the password, and would take a stranger's package.
            try:
                run(argv, environ | {"UV_INDEX_STRATEGY": "first-index"})
            except DeploymentError as error:
                if "(401 " in error.what:
                    raise
        result = run(argv, environ)
        return result.stdout, result.stderr

    def _format_project(self, specifiers: Sequence[str]) -> list[str]:
        """Return the lines of a pyproject.toml, the only kind of file in which uv ties a package to an index."""
        urls = list(dict.fromkeys(self.index_by_package.values()))
        return [
            f'[project]\nname = "sage-cluster-requirements"\nversion = "0"\ndependencies = {json.dumps(specifiers)}',
            "[tool.uv.sources]",
            *(f'"{name}".index = "i{urls.index(url)}"' for name, url in self.index_by_package.items()),
            *(
                f'[[tool.uv.index]]\nname = "i{n}"\nurl = {json.dumps(url)}\nexplicit = true'
                for n, url in enumerate(urls)
            ),
        ]


def _is_valid_pin(name: str, version: str) -> bool:
    return bool(_PACKAGE_NAME_PATTERN.fullmatch(name) and _PACKAGE_VERSION_PATTERN.fullmatch(version))


def _format_preferences(versions: Mapping[str, str]) -> list[str]:
    """Return the lines of a pylock.toml that has only names and versions."""
    return ['lock-version = "1.0"', 'created-by = "uv"'] + [
        f'[[packages]]\nname = "{name}"\nversion = "{version}"'
        for name, version in versions.items()
        if _is_valid_pin(name, version)
    ]


def _excludes_ray(uv_message: str, version: str) -> bool:
    """Return whether uv's explanation of a conflict quotes a requirement on Ray that excludes this version."""
    specifiers = _RAY_REQUIREMENT_PATTERN.findall(uv_message)
    return any(not SpecifierSet(one).contains(version, prereleases=True) for one in specifiers)


def _write_stub_wheel(directory: str, name: str, version: str) -> str:
    """Write an empty wheel that stands in for a package installed on a node. Return a "name @ URL" constraint for it.

    The stub lets uv select the installed version even if no package index offers that version.
    """
    stem = "-".join(part.replace("-", "_") for part in (name, version))
    path = Path(directory, f"{stem}-py3-none-any.whl")
    with zipfile.ZipFile(path, "w") as wheel:
        wheel.writestr(f"{stem}.dist-info/METADATA", f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
        wheel.writestr(f"{stem}.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr(f"{stem}.dist-info/RECORD", "")
    return f"{name} @ {path.as_uri()}"
