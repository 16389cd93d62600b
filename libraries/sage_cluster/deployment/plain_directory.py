"""Supports projects that pip cannot install. Their files are deployed unchanged, along with their requirements."""

from __future__ import annotations

import re
import sys
import tomllib
from pathlib import Path
from typing import Any

from sage_cluster.deployment.source_tree import SourceTree
from sage_cluster.deployment.wheel import PackageFile, Wheel
from sage_cluster.errors import DeploymentError

DEPENDENCY_FILE_NAMES = ("requirements.txt", "pyproject.toml")
_MODULES_IGNORED_BY_SETUPTOOLS = {"conftest", "noxfile", "tasks", "manage", "test", "tests", "build", "example"}


def should_deploy_without_build(root: Path) -> bool:
    """Return whether a project should be deployed as plain files instead of being built. Raises DeploymentError."""
    if (root / "setup.py").is_file():
        return False
    pyproject = _read_pyproject(root)
    tool_table = pyproject.get("tool", {})
    if tool_table.get("uv", {}).get("package") is False:
        return True
    if "build-system" in pyproject or "setuptools" in tool_table or (pyproject and (root / "setup.cfg").is_file()):
        return False
    # Without a package, setuptools refuses to choose among several modules.
    has_package = (root / "src").is_dir() or any(path.parent.name != "tests" for path in root.glob("*/__init__.py"))
    top_level_modules = {path.stem for path in root.glob("*.py")} - _MODULES_IGNORED_BY_SETUPTOOLS
    return "project" not in pyproject or (len(top_level_modules) > 1 and not has_package)


def wrap_directory_as_wheel(tree: SourceTree) -> Wheel:
    """Wrap a directory of plain files in a `Wheel` object, without building anything.

    The wheel's ``requires`` attribute holds the path of the directory's requirements file, to be passed to
    `read_requirements`. Raises DeploymentError.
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
    requirement_files = [str(root / name) for name in DEPENDENCY_FILE_NAMES if (root / name).is_file()][:1]
    name = re.sub(r"[^A-Za-z0-9]+", "_", root.resolve().name).strip("_") or "project"
    # No imports are listed: the node tests a package by importing them, which would run plain scripts.
    return Wheel(root, name, "0", tuple(requirement_files), members, (), (), {})


def _read_pyproject(root: Path) -> dict[str, Any]:
    path = root / "pyproject.toml"
    try:
        return tomllib.loads(path.read_text("utf-8-sig")) if path.is_file() else {}
    except (OSError, ValueError) as error:
        raise DeploymentError(f"the project file cannot be read: {error}", where=str(path), fix="correct it") from error
