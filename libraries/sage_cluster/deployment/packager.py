"""Turns a project and its dependencies into a package for each platform."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from sage_cluster.config.schema import Config
from sage_cluster.context import ClusterContext
from sage_cluster.deployment.builder import build_for_platform
from sage_cluster.deployment.package import Package, compute_digest, make_package
from sage_cluster.deployment.plain_directory import (
    find_dependency_file,
    should_deploy_without_build,
    wrap_directory_as_wheel,
)
from sage_cluster.deployment.platform import NodePlatform
from sage_cluster.deployment.requirements import Requirements, get_ray_serve_constraints, read_requirements
from sage_cluster.deployment.source_tree import (
    OmittedPath,
    SourceTree,
    read_source_tree,
)
from sage_cluster.deployment.wheel import Wheel, read_wheel
from sage_cluster.deployment.wheel_cache import WheelCache
from sage_cluster.deployment.wheel_index import read_cached_wheel
from sage_cluster.errors import DeploymentError

CONTROLLER_PROGRESS_LABEL = "controller"
UNREAD_REQUIREMENTS_REASON = "the project's lock or metadata decides; to apply it too, name it in deploy.requirements"


@dataclass(frozen=True)
class BuiltProject:
    """The project to deploy. ``tree`` is set if it is a directory, and ``wheel`` is None if there is no project."""

    wheel: Wheel | None = None
    tree: SourceTree | None = None

    @property
    def digest(self) -> str:
        """A digest of the project's own files."""
        return compute_digest("", self.wheel.members if self.wheel else ())[:12]

    @property
    def omitted_paths(self) -> tuple[OmittedPath, ...]:
        return self.tree.omitted_paths if self.tree else ()


class Packager:
    """Builds packages for the environment of ``config``. Methods may raise DeploymentError."""

    def __init__(self, context: ClusterContext, config: Config) -> None:
        self._context, self._config = context, config

    def try_build_package(self, project: BuiltProject, platform: NodePlatform) -> Package | DeploymentError:
        try:
            return self.build_package(project, platform)
        except DeploymentError as error:
            return error

    def build_project(self, project: str | Path | None) -> BuiltProject:
        """Build a project, or the configured one, without its dependencies. Raises DeploymentError."""
        settings = self._config.deploy
        project_path = project or settings.project
        if not project_path and settings.requirements:
            return BuiltProject()
        if not project_path:
            raise DeploymentError(
                "no project is named",
                where=str(self._context.config.path),
                fix="set deploy.project, or use --project PATH",
            )
        path = Path(project_path).absolute()
        if path.suffix == ".whl":
            return BuiltProject(read_wheel(path))
        tree = read_source_tree(path, settings.exclude, self._context.config.file)
        if should_deploy_without_build(path):
            return BuiltProject(wrap_directory_as_wheel(tree), tree)
        return BuiltProject(read_cached_wheel(self._open_wheel_cache([]).build(tree)), tree)

    def fit_project(self, project: BuiltProject, platform: NodePlatform) -> BuiltProject:
        """Return the project with a wheel that runs on the platform. The node's import test checks its C library."""
        if (
            not (project.wheel and project.tree)
            or project.wheel.path.is_dir()
            or platform.choose_wheel([project.wheel.path.name])
        ):
            return project
        path = build_for_platform(partial(self._open_wheel_cache([]).build, project.tree), platform, check_libc=False)
        return replace(project, wheel=read_cached_wheel(path))

    def build_package(self, project: BuiltProject, platform: NodePlatform) -> Package:
        project, omitted_paths = self.fit_project(project, platform), list(project.omitted_paths)
        dependencies = [
            read_cached_wheel(path) for path in self.fetch_required_wheels(project, platform, omitted_paths)
        ]
        return make_package(project.wheel, dependencies, tuple(omitted_paths))

    def fetch_required_wheels(
        self, project: BuiltProject, platform: NodePlatform, omitted_paths: list[OmittedPath]
    ) -> list[Path]:
        """Return the wheels of all dependencies. What is omitted from local ones is added to ``omitted_paths``."""
        wheel, requirements = self._read_requirements(project, omitted_paths)
        if not (wheel or requirements.specifiers or requirements.sources or requirements.projects):
            return []
        fetch = partial(self._open_wheel_cache(omitted_paths).fetch_dependencies, wheel)
        try:
            return fetch(platform, requirements)
        except DeploymentError:
            if not self._config.environment_name:
                raise
        # The user chose only Ray's version for a managed environment, so any version that Ray allows will do.
        platform = replace(platform, installed=(("ray", platform.ray),))
        requirements = replace(requirements, specifiers=(*requirements.specifiers, "ray[default]"))
        if serve_constraints := get_ray_serve_constraints(platform.ray):
            with suppress(DeploymentError):  # a project that does not use Serve may need what these exclude
                return fetch(platform, replace(requirements, constraints=requirements.constraints + serve_constraints))
        return fetch(platform, requirements)

    def list_requirements(self, project: BuiltProject) -> tuple[str, ...]:
        """Return the direct requirements that a node's own packages may satisfy, except for those of the wheel."""
        requirements, lines = self._read_requirements(project, [])[1], []
        for each in requirements.projects:
            lines += each.list_dependencies()
        # A package with a URL is always in the release, and the URL may have a password.
        return tuple(line for line in (*requirements.specifiers, *lines) if "@" not in line)

    def _read_requirements(
        self, project: BuiltProject, omitted_paths: list[OmittedPath]
    ) -> tuple[Wheel | None, Requirements]:
        """Return the project's wheel if its metadata decides on dependencies, and all other requirements."""
        config, wheel = self._config, project.wheel
        entries = config.deploy.requirements
        if project.tree and wheel:
            file = find_dependency_file(project.tree.root)
            entries, wheel = (*entries, *map(str, filter(None, [file]))), None if file or wheel.path.is_dir() else wheel
            named_paths = {Path(entry).expanduser().resolve() for entry in entries}
            if (unread := project.tree.root / "requirements.txt").is_file() and unread.resolve() not in named_paths:
                omitted_paths.append(OmittedPath(unread.name, UNREAD_REQUIREMENTS_REASON))
        requirements = read_requirements(entries)
        own_url = project.tree.root.as_uri() if project.tree else ""  # from "-e ." in a requirements file
        requirements = replace(requirements, sources=tuple(url for url in requirements.sources if url != own_url))
        return wheel, requirements

    def _open_wheel_cache(self, omitted_paths: list[OmittedPath]) -> WheelCache:
        settings = self._config.deploy

        def read_tree(root: Path) -> SourceTree:
            tree = read_source_tree(root, settings.exclude, self._context.config.file)
            omitted_paths.extend(replace(entry, path=f"{root.name}/{entry.path}") for entry in tree.omitted_paths)
            return tree

        wheels_dir = Path(settings.wheels).absolute() if settings.wheels else None
        report = partial(self._context.report, CONTROLLER_PROGRESS_LABEL)
        return WheelCache(Path(settings.cache), wheels_dir, settings.replaceable, read_tree, report)
