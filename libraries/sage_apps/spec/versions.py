"""Find the Ray release that an application requires, and the packages that only this test tool needs."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from importlib.metadata import PackageNotFoundError, requires, version

from packaging.requirements import Requirement
from packaging.specifiers import InvalidSpecifier, SpecifierSet
from packaging.utils import canonicalize_name
from packaging.version import Version

from sage_cli import DISTRIBUTION
from sage_cluster.deployment.project_files import read_toml
from sage_cluster.deployment.requirements import Requirements, get_ray_serve_constraints, read_requirements

LAB_RAY_VERSION_ENV_VAR = "SAGE_LAB_RAY"
RAY_REQUIREMENT = "ray[default]"
REQUIRED_RAY_METADATA_KEY = "Required Ray"
"""The top suite's metadata that names the release which the application needs instead of the lab's."""
OTHER_PYTHON_ADVICE = f"install {DISTRIBUTION} into such a Python, which a container lab then uses"
_RAY_DEPENDENCY_PATTERN = re.compile(
    r"depends? on ray(?:\[[\w,-]+\])?(?:\{[^}]*\})?((?:,?(?:[<>]=?|[=!]=)\d+(?:\.\d+)*(?:\.\*)?)+)"
)


def read_declared_requirements(entries: Iterable[str]) -> Requirements:
    """Read requirements, and add each project's dependencies and locked versions to them. Raises DeploymentError.

    The result shows what an application asks for, but not where its packages come from.
    """
    requirements = read_requirements(entries)
    specifiers, constraints = list(requirements.specifiers), list(requirements.constraints)
    for project in requirements.projects:
        locked_versions = project.list_locked_versions()
        lines = locked_versions if project.file == project.lockfile else project.list_dependencies()
        specifiers += read_requirements(lines).specifiers
        constraints += locked_versions
    return replace(requirements, specifiers=tuple(specifiers), constraints=tuple(constraints))


def get_allowed_ray_versions(requirements: Requirements) -> SpecifierSet:
    """Return the range of Ray versions that the requirements allow."""
    parsed_requirements = map(Requirement, (*requirements.specifiers, *requirements.constraints))
    ray_requirements = (
        requirement
        for requirement in parsed_requirements
        if requirement.name.lower() == "ray" and (not requirement.marker or requirement.marker.evaluate())
    )
    return SpecifierSet(",".join(str(requirement.specifier) for requirement in ray_requirements))


def get_supported_ray_versions() -> SpecifierSet:
    """Return the range of Ray versions that this tool supports."""
    return get_allowed_ray_versions(Requirements(tuple(requires(DISTRIBUTION) or ())))


def find_newest_ray_release(required_versions: SpecifierSet) -> str:
    """Return the newest supported Ray release within ``required_versions``. Raises ValueError if there is none."""
    supported_versions = get_supported_ray_versions()
    explicitly_named_versions = [specifier.version.replace("*", "0") for specifier in required_versions]
    minor_releases = [
        f"2.{minor}.0" for minor in range(max(Version(specifier.version).minor for specifier in supported_versions))
    ]
    if candidates := list(
        (required_versions & supported_versions).filter([*minor_releases, *explicitly_named_versions])
    ):
        return max(candidates, key=Version)
    raise ValueError(
        f"the application requires ray{required_versions}, but only ray{supported_versions} is supported; "
        f"to ignore that requirement, set {LAB_RAY_VERSION_ENV_VAR}={minor_releases[-1]} or another supported release"
    )


def find_required_ray_release(requirements: Iterable[str]) -> str:
    """Return the release that these requirements need, or "" if the installed one fits. Raises ValueError."""
    allowed_versions = get_allowed_ray_versions(read_declared_requirements(requirements))
    return (
        "" if allowed_versions.contains(version("ray"), prereleases=True) else find_newest_ray_release(allowed_versions)
    )


def describe_other_python(requirements: Requirements, python: str) -> str:
    """Return the problem if a project or its lock file excludes this version of Python, else an empty string."""
    for project in requirements.projects:
        tables = {project.file: read_toml(project.file, "project")}
        tables |= {project.lockfile: read_toml(project.lockfile)} if project.lockfile else {}
        for file, table in tables.items():
            required = str(table.get("requires-python", ""))
            with suppress(InvalidSpecifier):  # the installation reports a malformed file
                if not SpecifierSet(required).contains(Version(python.rstrip("+")).base_version):
                    return f"{file} requires Python {required}, but the lab has {python}"
    return ""


def find_ray_requirement_of_dependency(resolver_message: str, release: str) -> SpecifierSet | None:
    """Return the versions of Ray that a dependency requires, if uv explains that they exclude ``release``."""
    required = map(SpecifierSet, _RAY_DEPENDENCY_PATTERN.findall(" ".join(resolver_message.split())))
    excluding = [versions for versions in required if release and not versions.contains(release, prereleases=True)]
    return excluding[-1] if excluding else None  # uv comes to a package's newest release last


def unpin_ray_version(requirements: Requirements) -> Requirements:
    """Return a copy of the requirements that allows any Ray version.

    All pip constraints are removed too, because the pins in a lock file are valid for only one Ray release.
    """
    parsed_requirements = list(map(Requirement, requirements.specifiers))
    for requirement in parsed_requirements:
        requirement.specifier = SpecifierSet() if requirement.name.lower() == "ray" else requirement.specifier
    return replace(requirements, specifiers=tuple(map(str, parsed_requirements)), constraints=())


def drop_test_tool_requirement(requirements: Requirements) -> Requirements:
    """Return the requirements with this test tool's own package removed.

    A project needs the tool to run its test suites, but the nodes do not need it.
    """
    specifiers = (
        specifier
        for specifier in requirements.specifiers
        if canonicalize_name(Requirement(specifier).name) != DISTRIBUTION
    )
    return replace(requirements, specifiers=tuple(specifiers))


def get_extra_serve_constraints(requirements: Requirements, ray_release: str) -> list[str]:
    """Return the extra pip constraints that Ray Serve needs in the given Ray release.

    A Ray release's metadata may allow newer versions of its dependencies that actually break Serve. The constraints
    exclude those versions. The returned list is empty unless the requirements include Ray Serve.
    """
    uses_serve = any(
        requirement.name == "ray" and "serve" in requirement.extras
        for requirement in map(Requirement, requirements.specifiers)
    )
    return list(get_ray_serve_constraints(ray_release)) if uses_serve and ray_release else []


def find_tool_only_dependencies() -> set[str]:
    """Return the names of the packages that this test tool depends on but Ray does not.

    setuptools is treated as a dependency of the tool, because it may come with the tool's virtual environment.
    """
    return (
        {*_find_transitive_dependencies(DISTRIBUTION), "setuptools"}
        - _find_transitive_dependencies(RAY_REQUIREMENT)
        - {DISTRIBUTION}
    )


def _find_transitive_dependencies(root_requirement: str) -> set[str]:
    visited_name_extra_pairs: set[tuple[str, str]] = set()
    pending_requirements = [Requirement(root_requirement)]
    while pending_requirements:
        requirement = pending_requirements.pop()
        for name, extra_name in {
            (canonicalize_name(requirement.name), extra_name) for extra_name in ("", *requirement.extras)
        } - visited_name_extra_pairs:
            visited_name_extra_pairs.add((name, extra_name))
            with suppress(PackageNotFoundError):
                dependencies = map(Requirement, requires(name) or ())
                pending_requirements += [
                    dependency
                    for dependency in dependencies
                    if not dependency.marker or dependency.marker.evaluate({"extra": extra_name})
                ]
    return {name for name, _ in visited_name_extra_pairs}
