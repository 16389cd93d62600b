"""Converts the dependencies in ``pyproject.toml`` and lock files to the format of requirements.txt."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from sage_cluster.errors import DeploymentError

PYPROJECT_FILE_NAME = "pyproject.toml"
PROJECT_FILE_SUFFIXES = (".toml", ".lock")
CUSTOM_PACKAGE_SOURCE_KEYS = {"git", "index", "path", "source", "url", "workspace"}


def read_project_requirements(path: Path, extras: tuple[str, ...] = ()) -> list[str]:
    """Read a pyproject.toml, uv.lock or poetry.lock file, and return requirement lines. Raises DeploymentError."""
    try:
        content = tomllib.loads(path.read_text("utf-8-sig"))
        return list(
            _iter_pinned_versions(content) if path.suffix == ".lock" else _iter_dependencies(path, content, extras)
        )
    except OSError as error:
        raise DeploymentError(
            f"the file cannot be read: {error.strerror}", where=str(path), fix="correct its path"
        ) from error
    except (ValueError, AttributeError, LookupError, TypeError) as error:
        reason = f"it has no key {error}" if isinstance(error, KeyError) else error
        raise DeploymentError(
            f"the dependencies cannot be read: {reason}", where=str(path), fix="correct it, or name a requirements file"
        ) from error


def refuse_own_sources(path: Path) -> None:
    """Raise DeploymentError if a pyproject.toml, or the root of its workspace, names a source or an index."""
    for file in (path, *(directory / PYPROJECT_FILE_NAME for directory in path.absolute().parent.parents)):
        try:
            tool_table = tomllib.loads(file.read_text("utf-8-sig")).get("tool", {})
        except (OSError, ValueError):
            continue
        uv_table, poetry_table = tool_table.get("uv", {}), tool_table.get("poetry", {})
        if file != path and "workspace" not in uv_table:
            continue
        sourced_names = [
            name
            for name, entry in poetry_table.get("dependencies", {}).items()
            if any(CUSTOM_PACKAGE_SOURCE_KEYS & set(each) for each in (entry if isinstance(entry, list) else [entry]))
        ]
        indexes = [*uv_table.get("index", ()), *poetry_table.get("source", ())]
        if names := [*uv_table.get("sources", ()), *sourced_names, *(index.get("name", "") for index in indexes)]:
            raise DeploymentError(
                f"{', '.join(names).lower()} does not come from the default package index",
                where=str(file),
                fix="name a requirements file with an --index-url or --find-links that has its wheel",
            )


def _iter_pinned_versions(lockfile: dict[str, Any]) -> Iterator[str]:
    for package in lockfile["package"]:
        if "registry" in package.get("source", {"registry"}):
            markers = " or ".join(f"({marker})" for marker in package.get("resolution-markers", ()))
            markers = package["markers"] if isinstance(package.get("markers"), str) else markers
            yield f"{package['name']}=={package['version']}" + (f"; {markers}" if markers else "")


def _iter_dependencies(path: Path, pyproject: dict[str, Any], extras: tuple[str, ...]) -> Iterator[str]:
    refuse_own_sources(path)
    project, tool_table = pyproject.get("project", {}), pyproject.get("tool", {})
    poetry_table = tool_table.get("poetry", {})
    dependencies = project.get("dependencies", []) + [
        entry for name in extras for entry in project["optional-dependencies"][name]
    ]
    poetry_dependencies = {
        name: constraint for name, constraint in poetry_table.get("dependencies", {}).items() if name != "python"
    }
    dependencies = dependencies or [
        line
        for name, constraint in poetry_dependencies.items()
        for line in _convert_poetry_dependency(name, constraint)
    ]
    yield from dependencies
    if not dependencies and "dependencies" in project.get("dynamic", ()):
        requirements_files = tool_table["setuptools"]["dynamic"]["dependencies"]["file"]
        yield from (
            f"-r {file}"
            for file in ([requirements_files] if isinstance(requirements_files, str) else requirements_files)
        )


def _convert_poetry_dependency(name: str, constraint: Any) -> Iterator[str]:  # noqa: ANN401 - a version, or a table with one
    dependency_table = {"version": constraint} if isinstance(constraint, str) else constraint
    if not dependency_table.get("optional"):
        version_specifier = ",".join(
            filter(
                None,
                (_convert_poetry_constraint(part.strip()) for part in dependency_table.get("version", "*").split(",")),
            )
        )
        marker = f"; {dependency_table['markers']}" if "markers" in dependency_table else ""
        yield f"{name}[{','.join(dependency_table.get('extras', ()))}]{version_specifier}{marker}"


def _convert_poetry_constraint(text: str) -> str:
    """Convert a Poetry version constraint, such as ``^1.2``, to a pip version specifier."""
    if match := re.fullmatch(r"([~^]) *((\d+(?:\.\d+)*).*)", text):
        version_components = match[3].split(".")
        num_pinned_components = (
            2
            if match[1] == "~"
            else next(
                (position for position, part in enumerate(version_components, 1) if int(part)), len(version_components)
            )
        )
        return f">={match[2]},=={'.'.join(version_components[:num_pinned_components])}.*"
    return f"=={text}" if text[:1].isdigit() else text.removeprefix("*")
