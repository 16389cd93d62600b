"""Packages `sage-cluster` itself and its dependencies, so that the supervisor can run on a node."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from importlib.metadata import requires
from pathlib import Path

from packaging.requirements import Requirement
from packaging.version import Version

import sage_cli
import sage_cluster
from sage_cluster.config.schema import DeployConfig
from sage_cluster.deployment.package import Package, make_package
from sage_cluster.deployment.platform import NodePlatform, normalize_package_name
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.wheel import PackageFile, Wheel, read_wheel
from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.errors import DeploymentError

MIN_PYTHON_VERSION = "3.11"
RUNTIME_DEPENDENCIES = frozenset(
    [
        "click",
        "cryptography",
        "lazy-loader",
        "packaging",
        "paramiko",
        "pathspec",
        "prometheus-client",
        "pydantic",
        "pyyaml",
        "rich",
        "tenacity",
        "tree-sitter",
        "tree-sitter-bash",
        "typing-extensions",
    ]
)
"""The third-party packages that `sage_cluster` and `sage_cli` need at run time."""
ENTRY_POINT = "sage_cluster.cli:main"
PACKAGED_FILE_SUFFIXES = (".py", ".pyi", ".sh", ".yaml")


def build_sage_cluster_package(platform: NodePlatform, settings: DeployConfig) -> Package:
    """Package `sage-cluster` and its dependencies for a node's platform. Raises DeploymentError."""
    if Version(platform.python) < Version(MIN_PYTHON_VERSION):
        raise DeploymentError(
            f"the supervisor needs Python {MIN_PYTHON_VERSION} or newer, and Ray's on the head is {platform.python}",
            fix="install it on a machine that stays on instead: sage-cluster supervisor install",
        )
    files = tuple(_iter_source_files())
    modules_to_test = ("sage_cluster.supervision.main",)
    wheel = Wheel(
        Path(),
        "sage-cluster",
        sage_cli.VERSION,
        (),
        files,
        modules_to_test,
        (ENTRY_POINT,),
        {"sage-cluster": ENTRY_POINT},
    )
    return make_package(wheel, [read_wheel(path) for path in fetch_dependency_wheels(platform, settings)], ())


def fetch_dependency_wheels(platform: NodePlatform, settings: DeployConfig) -> list[Path]:
    """Return the wheels of sage-cluster's dependencies, or an empty list if the node already has them all.

    If any dependency is missing, wheels for all of them are returned. This avoids version conflicts with the packages
    that are installed on the node.
    """
    requirements_by_name = {
        normalize_package_name(requirement.name): requirement
        for requirement in map(Requirement, requires(sage_cli.DISTRIBUTION) or ())
        if not requirement.marker
    }
    dependencies = [
        requirements_by_name.get(name) or Requirement(name) for name in sorted(RUNTIME_DEPENDENCIES)
    ]  # a checkout's metadata may be old
    installed_versions = dict(platform.installed)
    if all(
        normalize_package_name(requirement.name) in installed_versions
        and requirement.specifier.contains(installed_versions[normalize_package_name(requirement.name)])
        for requirement in dependencies
    ):
        return []
    cache = WheelCache(Path(settings.cache), Path(settings.wheels).absolute() if settings.wheels else None)
    return cache.fetch_dependencies(None, replace(platform, installed=()), Requirements(tuple(map(str, dependencies))))


def _iter_source_files() -> Iterator[PackageFile]:
    for package in (sage_cli, sage_cluster):
        root = Path(str(package.__file__)).parent
        for path in sorted(root.rglob("*")):
            if path.suffix in PACKAGED_FILE_SUFFIXES and "shipped" not in path.relative_to(root).parts:
                yield PackageFile.from_bytes(f"site/{path.relative_to(root.parent)}", path.read_bytes())
