"""Chooses the packages of a Poetry project's main group, with or without its lock file."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from packaging.utils import canonicalize_name
from poetry.core.constraints.version import Version, parse_constraint
from poetry.core.factory import Factory
from poetry.core.packages.dependency import Dependency
from poetry.core.version.markers import parse_marker

from sage_cluster.deployment.indexes import add_known_login, add_login_from_environ, list_named_indexes
from sage_cluster.deployment.lockfile import Lock, LockedPackage, mark_own_sources
from sage_cluster.deployment.platform import NodePlatform
from sage_cluster.deployment.project_files import Project, read_toml
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.resolver import Resolver
from sage_cluster.errors import DeploymentError


def resolve(project: Project, requirements: Requirements, resolver: Resolver) -> Lock:
    """Resolve a project that has no lock file, together with other requirements. Raises DeploymentError."""
    urls, url_by_name = _read_sources(project, resolver.settings.index_urls)
    dependencies = project.read_poetry_dependencies()
    own_names = {one.name for one in dependencies if _has_own_source(one)}
    requirements = replace(requirements, specifiers=(*requirements.specifiers, *project.list_dependencies()))
    resolver = replace(
        resolver.allow_replacing(own_names),
        settings=resolver.settings.with_index_urls([*list_named_indexes(requirements.options), *urls]),
        arguments=["--index-strategy=first-index"] * (len(url_by_name) > 1),
        index_by_package={one.name: url_by_name[one.source_name.lower()] for one in dependencies if one.source_name},
    )
    pythons = read_toml(project.file, "tool", "poetry", "dependencies").get("python")
    pythons = parse_constraint(pythons or read_toml(project.file, "project").get("requires-python", "*"))
    if oldest_python := getattr(pythons.flatten()[0], "min", None):  # Poetry chooses versions that run on it too
        arguments = [*resolver.arguments, "--universal", "--fork-strategy=fewest", f"--python-version={oldest_python}"]
        with suppress(DeploymentError):  # what the node has, or the other requirements, may need a newer Python
            return mark_own_sources(replace(resolver, arguments=arguments).resolve(requirements), own_names)
    return mark_own_sources(resolver.resolve(requirements), own_names)


def read_lock(project: Project, resolver: Resolver) -> Lock:
    """Return the locked packages. The lock has no URLs, so each is looked up in its index. Raises DeploymentError."""
    content = read_toml(project.lockfile or project.file)
    entries = _select_entries(project, content, resolver.platform)
    lock = {
        name: _convert_own_source(name, entry, project.file.parent)
        for name, entry in entries.items()
        if _get_source_type(entry) not in {"", "legacy"}
    }
    logins = " ".join([*project.index_urls, *resolver.settings.index_urls])
    indexes = {
        name: add_known_login(f"{entry['source']['url'].rstrip('/')}/", logins)
        for name, entry in entries.items()
        if _get_source_type(entry) == "legacy"
    }
    file_lists = [entry.get("files", ()) for entry in entries.values()]
    file_lists += content.get("metadata", {}).get("files", {}).values()  # before Poetry 1.3
    hashes = {file["file"]: (file["hash"],) for files in file_lists for file in files}
    versions = {name: entry["version"] for name, entry in entries.items() if name not in lock}
    lock |= replace(resolver, index_by_package=indexes).find_files(versions, hashes)
    return mark_own_sources(lock, {one.name for one in project.read_poetry_dependencies() if _has_own_source(one)})


def _read_sources(project: Project, default_urls: list[str]) -> tuple[list[str], dict[str, str]]:
    """Return the URLs of the indexes in the order in which Poetry asks them, and each source's URL by its name.

    ``default_urls`` stand for PyPI, which a primary source turns off.
    """
    urls: dict[str, list[str]] = {"default": [], "primary": [], "secondary": [], "supplemental": [], "explicit": []}
    url_by_name = {"pypi": default_urls[-1]}
    for source in read_toml(project.file, "tool", "poetry").get("source", ()):
        url = add_login_from_environ(source.get("url", default_urls[-1]), f"POETRY_HTTP_BASIC_{source['name']}")
        priority = source.get("priority") or next(filter(source.get, urls), "primary")
        urls[priority].append(url_by_name.setdefault(source["name"].lower(), url))
    first_urls = urls["default"] + urls["primary"] or default_urls
    return [*first_urls, *urls["secondary"], *urls["supplemental"]], url_by_name


def _select_entries(project: Project, lock: Mapping[str, Any], platform: NodePlatform) -> dict[str, Any]:
    """Return the lock's entries that the project needs on a platform, by name. Raises DeploymentError.

    This follows the dependencies, because locks before Poetry 2 do not say which group a package belongs to.
    """
    selected: dict[str, Any] = {}
    visited: set[tuple[str, frozenset[str]]] = set()
    pending = [(dependency, frozenset(project.extras)) for dependency in project.read_poetry_dependencies()]
    for dependency, parent_extras in pending:
        if not dependency.marker.validate({**platform.marker_environment, "extra": parent_extras}):
            continue
        candidates = [entry for entry in lock["package"] if _satisfies(entry, dependency, platform)]
        if not candidates:
            raise DeploymentError(
                f"the lock has no version of {dependency.name} that fits the project on {platform.summary}",
                where=str(project.lockfile),
                fix="run 'poetry lock'",
            )
        if selected.get(dependency.name) not in candidates:
            selected[dependency.name] = max(candidates, key=lambda entry: Version.parse(entry["version"]))
        entry, extras = selected[dependency.name], frozenset(dependency.extras)
        if (key := (f"{dependency.name} {entry['version']}", extras)) in visited:
            continue
        visited.add(key)
        optional_names = {
            canonicalize_name(re.split(r"[^\w.-]", line)[0])
            for extra, lines in entry.get("extras", {}).items()
            for line in lines * (canonicalize_name(extra) in extras)
        }
        directory = project.file.parent / (entry["source"]["url"] if _get_source_type(entry) == "directory" else "")
        for name, constraints in entry.get("dependencies", {}).items():
            for constraint in constraints if isinstance(constraints, list) else [constraints]:
                child = Factory.create_dependency(name, constraint, root_dir=directory)
                pending += [(child, extras)] * (not child.is_optional() or child.name in optional_names)
    return selected


def _convert_own_source(name: str, entry: Mapping[str, Any], directory: Path) -> LockedPackage:
    """Return the package of a lock's entry that names a commit, a URL or a path."""
    source_type = _get_source_type(entry)
    source = entry["source"]
    url = (directory / source["url"]).resolve().as_uri() if source_type in {"directory", "file"} else source["url"]
    if source_type == "git":
        url = re.sub(r"^([\w.-]+@[\w.-]+):", r"ssh://\1/", url)
        url = f"git+{url}@{source.get('resolved_reference') or source['reference']}"
    url += f"#subdirectory={source.get('subdirectory')}" * bool(source.get("subdirectory"))
    hashes = tuple(file["hash"] for file in entry.get("files", ()))
    return LockedPackage(name, entry["version"], url, hashes, has_own_source=True)


def _get_source_type(entry: Mapping[str, Any]) -> str:
    return str(entry.get("source", {}).get("type", ""))


def _has_own_source(dependency: Dependency) -> bool:
    return bool(dependency.source_type) or (dependency.source_name or "pypi").lower() != "pypi"


def _satisfies(entry: Mapping[str, Any], dependency: Dependency, platform: NodePlatform) -> bool:
    if canonicalize_name(entry["name"]) != dependency.name:
        return False
    marker = entry.get("markers", "")
    marker = marker.get("main", "") if isinstance(marker, dict) else marker
    return (
        "main" in entry.get("groups", ["main"])
        and bool(_get_source_type(entry) or not _has_own_source(dependency))
        and dependency.constraint.allows(Version.parse(entry["version"]))
        and parse_marker(marker).without_extras().validate(platform.marker_environment)
        and parse_constraint(entry.get("python-versions", "*")).allows(Version.parse(platform.python))
    )
