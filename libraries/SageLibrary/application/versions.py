"""The Ray release that an application asks for, and the packages that only the test tool needs."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from importlib.metadata import PackageNotFoundError, requires

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet
from packaging.utils import canonicalize_name
from packaging.version import Version

from sage_cli import DISTRIBUTION
from sage_cluster.deployment.requirements import Requirements, serve_bounds

LAB_RAY = "SAGE_LAB_RAY"
RAY = "ray[default]"


def ray_versions(requirements: Requirements) -> SpecifierSet:
    """The versions of Ray that the requirements allow."""
    parsed = map(Requirement, (*requirements.specifiers, *requirements.constraints))
    own = (one for one in parsed if one.name.lower() == "ray" and (not one.marker or one.marker.evaluate()))
    return SpecifierSet(",".join(str(one.specifier) for one in own))


def release_for(wanted: SpecifierSet) -> str:
    """The newest supported release among the wanted ones. Raises ValueError if there is none."""
    supported = ray_versions(Requirements(tuple(requires(DISTRIBUTION) or ())))
    named = [one.version.replace("*", "0") for one in wanted]
    minors = [f"2.{minor}.0" for minor in range(max(Version(one.version).minor for one in supported))]
    if found := list((wanted & supported).filter([*minors, *named])):
        return max(found, key=Version)
    raise ValueError(
        f"the application requires ray{wanted}, but only ray{supported} is supported; "
        f"to ignore that requirement, set {LAB_RAY}={minors[-1]} or another supported release"
    )


def without_ray_versions(requirements: Requirements) -> Requirements:
    """The requirements with any version of Ray. Constraints go too, as a lock file's pins fit only its own Ray."""
    parsed = list(map(Requirement, requirements.specifiers))
    for one in parsed:
        one.specifier = SpecifierSet() if one.name.lower() == "ray" else one.specifier
    return Requirements(tuple(map(str, parsed)), (), requirements.options)


def without_the_tool(requirements: Requirements) -> Requirements:
    """The requirements without this tool, which a project needs for its suites but not on the nodes."""
    kept = (one for one in requirements.specifiers if canonicalize_name(Requirement(one).name) != DISTRIBUTION)
    return replace(requirements, specifiers=tuple(kept))


def missing_bounds(requirements: Requirements, release: str) -> list[str]:
    """The upper bounds that a Ray release needs for these requirements, but does not declare."""
    uses_serve = any(one.name == "ray" and "serve" in one.extras for one in map(Requirement, requirements.specifiers))
    return list(serve_bounds(release)) if uses_serve and release else []


def packages_of_the_tool() -> set[str]:
    """The names of the installed packages that this tool or its virtual environment needs, and Ray does not."""
    return {*_closure(DISTRIBUTION), "setuptools"} - _closure(RAY) - {DISTRIBUTION}


def _closure(root: str) -> set[str]:
    seen: set[tuple[str, str]] = set()
    pending = [Requirement(root)]
    while pending:
        requirement = pending.pop()
        for name, extra in {(canonicalize_name(requirement.name), extra) for extra in ("", *requirement.extras)} - seen:
            seen.add((name, extra))
            with suppress(PackageNotFoundError):
                needed = map(Requirement, requires(name) or ())
                pending += [one for one in needed if not one.marker or one.marker.evaluate({"extra": extra})]
    return {name for name, _ in seen}
