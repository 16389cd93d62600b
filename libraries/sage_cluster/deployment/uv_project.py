"""Asks uv for the packages of a uv project, with or without its lock file."""

from __future__ import annotations

import os
import re
import tomllib
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from sage_cluster.deployment.indexes import IndexSettings, list_named_indexes
from sage_cluster.deployment.lockfile import Lock, mark_own_sources
from sage_cluster.deployment.platform import normalize_package_name
from sage_cluster.deployment.project_files import PYPROJECT_FILE_NAME, Project, read_toml
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.resolver import Resolver
from sage_cluster.deployment.tools import UV_COMMAND, run_tool
from sage_cluster.errors import DeploymentError

UV_EXPORT_COMMAND = (*UV_COMMAND, "export", "--frozen", "--no-config", "--no-dev", "--format=pylock.toml")


def export_lock(project: Project, settings: IndexSettings) -> dict[str, Any]:
    """Return the project's uv.lock as the content of a pylock.toml. Raises DeploymentError if it is out of date."""
    environ, directory, changes = settings.build_uv_environ() | {"UV_CONSTRAINT": None}, project.file.parent, ""
    if not os.environ.get("UV_FROZEN"):
        with suppress(DeploymentError):  # the check needs a Python that the project supports; a deployment does not
            argv = [*UV_COMMAND, "lock", "--dry-run", *["--offline"] * settings.is_enabled("no-index")]
            changes = run_tool(argv, environ, "check the lock", "", directory).stderr
    members = (read_toml(member / PYPROJECT_FILE_NAME, "project").get("name", "") for member in project.directories)
    names = {*re.findall(r"(?m)^(?:Add|Update|Remove) (\S+)", changes)} - {*map(normalize_package_name, members)}
    # uv does not name a package whose source alone has changed.
    if names or (project.own_sources and "Lockfile changes detected" in changes):
        raise DeploymentError(
            f"the lock is out of date for {', '.join(sorted(names or project.own_sources))}",
            where=str(project.lockfile),
            fix="run 'uv lock', or set UV_FROZEN=1 to deploy it as it is",
        )
    argv = [*UV_EXPORT_COMMAND, *(f"--extra={extra}" for extra in project.extras)]
    return tomllib.loads(run_tool(argv, environ, f"read {project.lockfile}", "run 'uv lock'", directory).stdout)


def resolve(project: Project, requirements: Requirements, resolver: Resolver) -> Lock:
    """Resolve a project that has no lock file, together with other requirements. Raises DeploymentError."""
    sources, settings = project.own_sources, resolver.settings
    # uv itself would not ask pip's extra indexes, but the user's other requirements may rely on them.
    has_others = {*requirements.names} - {"ray", "protobuf"} or requirements.sources
    urls = [*list_named_indexes(requirements.options), *settings.index_urls[0 if has_others else -1 :]]
    arguments = [f"--extra={extra}" for extra in project.extras]
    if read_toml(project.file, "project"):
        groups = read_toml(project.file, "tool", "uv").get("default-groups", ())
        groups = read_toml(project.file, "dependency-groups") if groups == "all" else groups
        arguments += [str(project.file), *(f"--group={group}" for group in groups if group != "dev")]
    else:  # a workspace's root that is no package stands for its members
        requirements = replace(requirements, sources=(*requirements.sources, *map(Path.as_uri, project.workspace[1:])))
    if settings.is_enabled("no-index"):
        arguments += [f"--no-sources-package={name}" for name, source in sources.items() if "'index'" in repr(source)]
    resolver = replace(
        resolver, settings=settings.with_index_urls(urls), arguments=arguments, uv_directory=project.file.parent
    )
    return mark_own_sources(resolver.allow_replacing(sources).resolve(requirements), sources)
