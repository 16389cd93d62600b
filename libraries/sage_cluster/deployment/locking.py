"""Makes one lock for a node from all requirements. Each project's own tool decides on that project's packages."""

from __future__ import annotations

import os
import re
from dataclasses import replace

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

from sage_cluster.deployment import uv_project
from sage_cluster.deployment.indexes import IndexSettings, add_known_login
from sage_cluster.deployment.lockfile import Lock, mark_own_sources, select_packages
from sage_cluster.deployment.platform import NodePlatform, normalize_package_name
from sage_cluster.deployment.project_files import Project, explain_malformed_file, read_toml
from sage_cluster.deployment.requirements import Requirements
from sage_cluster.deployment.resolver import Resolver
from sage_cluster.errors import DeploymentError


def lock_requirements(requirements: Requirements, platform: NodePlatform, settings: IndexSettings, task: str) -> Lock:
    """Return the packages that a node lacks, by name. Their URLs have logins. Raises DeploymentError."""
    if unset := re.search(r"\$\{(\w+)\}", repr(requirements)):
        raise DeploymentError(f"the requirements use the variable {unset[1]}, which is not set", fix="export it")
    resolver, lock = Resolver(platform, settings.with_options(requirements.options), task), Lock()
    known_urls = [*resolver.settings.values.values(), *requirements.specifiers, *requirements.sources]
    known_urls += requirements.constraints
    known_urls += [value for name, value in os.environ.items() if name.startswith("UV_")]
    for project in sorted(requirements.projects, key=lambda project: not project.lockfile):
        with explain_malformed_file(project.lockfile or project.file):
            known_urls += [*project.index_urls, *project.list_dependencies(), repr(project.own_sources)]
            platform.check_requires_python(read_toml(project.file, "project").get("requires-python", ""), project.file)
            packages = _lock_project(project, requirements, replace(resolver, locked=lock))
        for name, package in packages.items():
            other = lock.setdefault(name, package)
            if other.version != package.version or (other.url != package.url and package.has_own_source):
                raise DeploymentError(f"two projects lock {name} differently", where=str(project.file), fix="name one")
        lock = _drop_installed(lock, platform)
    if (requirements.specifiers or requirements.sources) and all(project.lockfile for project in requirements.projects):
        lock |= replace(resolver, locked=lock).resolve(requirements)
    for name, package in lock.items():
        if resolver.settings.is_enabled("prefer-binary") and not (package.has_own_source or ".whl" in package.url):
            raise DeploymentError(
                f"--prefer-binary cannot be applied to {name} {package.version}, which has no wheel",
                fix=f"remove that option, and write '--only-binary {name}' if you want an older wheel",
            )
        hashes = tuple(digest for hashed_name, digest in requirements.hashes if hashed_name == name) or package.hashes
        lock[name] = replace(package, url=add_known_login(package.url, " ".join(known_urls)), hashes=hashes)
    return lock


def _lock_project(project: Project, requirements: Requirements, resolver: Resolver) -> Lock:
    """Return a project's packages. One without a lock file is resolved together with the other requirements."""
    if project.tool == "poetry":
        from sage_cluster.deployment import poetry_project  # noqa: PLC0415 - a supervisor's node has no poetry-core

        if project.lockfile:
            return poetry_project.read_lock(project, resolver)
        return poetry_project.resolve(project, requirements, resolver)
    if not project.lockfile:
        return uv_project.resolve(project, requirements, resolver)
    content = uv_project.export_lock(project, resolver) if project.tool == "uv" else read_toml(project.lockfile)
    resolver.platform.check_requires_python(content.get("requires-python", ""), project.lockfile)
    lock = select_packages(content, project.file.parent, resolver.platform)
    lock = {name: package for name, package in lock.items() if package.local_path != project.file.parent.resolve()}
    keys = ("override-dependencies", "exclude-dependencies")
    overridden = repr([table.get(key) for table in project.uv_settings for key in keys])
    for dependency in map(Requirement, project.list_dependencies()):
        name = normalize_package_name(dependency.name)
        is_exempt = name in project.own_sources or name in normalize_package_name(overridden)
        is_locked = name in lock and (
            not lock[name].version or dependency.specifier.contains(lock[name].version, prereleases=True)
        )
        if not (is_locked or is_exempt) and resolver.platform.matches(str(dependency.marker or "")):
            raise DeploymentError(
                f"the lock lacks {name}{dependency.specifier}",
                where=str(project.lockfile),
                fix="lock the project again",
            )
    if resolver.settings.is_enabled("no-index"):
        lock = lock if resolver.settings.has_wheels_dir else mark_own_sources(lock, project.own_sources)
        versions = {name: package.version for name, package in lock.items() if not package.has_own_source}
        hashes = {package.file_name: package.hashes for package in lock.values()}
        lock |= resolver.allow_replacing(project.own_sources).find_files(versions, hashes)
    return mark_own_sources(lock, project.own_sources)


def _drop_installed(lock: Lock, platform: NodePlatform) -> Lock:
    """Remove the packages that the node has. Raises DeploymentError if it has another version of one.

    A package with a source of its own is always sent, because the node's copy may be a stranger's. The exceptions are
    Ray, and a build whose version names its origin, as in 2.1.0+cu118.
    """
    installed = {
        name: version
        for name, version in platform.installed
        if (package := lock.get(name))
        and (not package.has_own_source or name == "ray" or ("+" in version and version == package.version))
    }
    if conflicts := [
        f"the lock has {name}=={lock[name].version}, and the node has {name}=={version}"
        for name, version in installed.items()
        if not (lock[name].version and SpecifierSet(f"=={lock[name].version}").contains(version, prereleases=True))
    ]:
        raise DeploymentError(
            "\n".join(conflicts),
            fix="lock the node's versions, or name these packages, except Ray, in deploy.replaceable",
        )
    return {name: package for name, package in lock.items() if name not in installed}
