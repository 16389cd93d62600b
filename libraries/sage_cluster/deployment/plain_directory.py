"""Supports projects that pip cannot install. Their files are deployed unchanged, along with their requirements."""

from __future__ import annotations

import re
import sys
from pathlib import Path

from sage_cluster.deployment.project_files import PYPROJECT_FILE_NAME, find_project, read_toml
from sage_cluster.deployment.source_tree import SourceTree
from sage_cluster.deployment.wheel import PackageFile, Wheel
from sage_cluster.errors import DeploymentError

DEPENDENCY_FILE_NAMES = ("pylock.toml", "requirements.txt", PYPROJECT_FILE_NAME)
_MODULES_IGNORED_BY_SETUPTOOLS = {"conftest", "noxfile", "tasks", "manage", "test", "tests", "build", "example"}


def should_deploy_without_build(root: Path) -> bool:
    """Return whether a project should be deployed as plain files instead of being built. Raises DeploymentError."""
    if (root / "setup.py").is_file():
        return False
    pyproject = read_toml(root / PYPROJECT_FILE_NAME)
    tool_table = pyproject.get("tool", {})
    if False in (tool_table.get("uv", {}).get("package"), tool_table.get("poetry", {}).get("package-mode")):
        return True
    poetry_table = tool_table.get("poetry", {})
    if "poetry" in pyproject.get("build-system", {}).get("build-backend", "") and not poetry_table.get("packages"):
        # Poetry builds only the module that is named after the project, and many applications have none.
        name = re.sub(r"[-_.]+", "_", (poetry_table | pyproject.get("project", {})).get("name", "")).lower()
        return not any((root / parent / f"{name}{suffix}").exists() for parent in ("", "src") for suffix in ("", ".py"))
    if "build-system" in pyproject or "setuptools" in tool_table or (pyproject and (root / "setup.cfg").is_file()):
        return False
    # Without a package, setuptools refuses to choose among several modules.
    has_package = (root / "src").is_dir() or any(path.parent.name != "tests" for path in root.glob("*/__init__.py"))
    top_level_modules = {path.stem for path in root.glob("*.py")} - _MODULES_IGNORED_BY_SETUPTOOLS
    return "project" not in pyproject or (len(top_level_modules) > 1 and not has_package)


def find_dependency_file(root: Path) -> Path | None:
    """Return the file that decides on a project's dependencies, or None if its wheel does. Raises DeploymentError."""
    files = [root / name for name in DEPENDENCY_FILE_NAMES if (root / name).is_file()]
    project = find_project(files[-1]) if root / PYPROJECT_FILE_NAME in files else None
    is_plain = should_deploy_without_build(root)
    if project and project.tool != "pip" and (not is_plain or project.workspace or project.list_dependencies()):
        return project.file
    return next(iter(files), None) if is_plain else None


def wrap_directory_as_wheel(tree: SourceTree) -> Wheel:
    """Wrap a directory of plain files in a `Wheel` object, without building anything.

    Raises DeploymentError.
    """
    root = tree.root
    for name in tree.files:
        if (module_match := re.fullmatch(r"(\w+)(/__init__)?\.py", name)) and module_match[1] in {
            "ray",
            *sys.stdlib_module_names,
        }:
            raise DeploymentError(
                f"this file would hide the module '{module_match[1]}' from Ray's own processes",
                where=str(root / name),
                fix="rename it, or list it in .rayignore",
            )
    members = tuple(PackageFile.from_file(f"site/{name}", root / name) for name in tree.files)
    name = re.sub(r"[^A-Za-z0-9]+", "_", root.resolve().name).strip("_") or "project"
    # No imports are listed: the node tests a package by importing them, which would run plain scripts.
    return Wheel(root, name, "0", (), members, (), (), {})
