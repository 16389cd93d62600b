"""Installs Python and Ray on the nodes, using the package versions pinned in the cluster's shared state."""

from __future__ import annotations

import threading
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Self

from sage_cluster.config.environment import (
    ENVIRONMENT_NAME_PATTERN,
    ENVIRONMENT_SECTION,
    UNMANAGED_ENVIRONMENT_NAME,
    EnvironmentSelection,
    describe_environment,
    has_requested_versions,
)
from sage_cluster.context import ClusterContext
from sage_cluster.errors import DeploymentError, NodeError
from sage_cluster.nodes.spec import RayNode, get_head_node
from sage_cluster.provisioning.environments.lock import EnvironmentLockfile, Platform
from sage_cluster.provisioning.environments.node import NodeEnvironment
from sage_cluster.provisioning.environments.own import Environment

if TYPE_CHECKING:
    from sage_cluster.provisioning.environments.packages import PackageCache


class ManagedEnvironment(Environment):
    """A Python and a Ray that the controller sends to the nodes."""

    def __init__(self, context: ClusterContext, name: str) -> None:
        super().__init__(context, name)
        self._package_files_mutex = threading.Lock()
        self._package_files_or_errors: dict[Platform, dict[Path, str] | DeploymentError] = {}

    @classmethod
    def resolve(cls, context: ClusterContext, versions: tuple[str, str], *, dry_run: bool) -> Self:
        """Return the cluster's environment with these Python and Ray versions, or resolve the packages of a new one."""
        config = context.config.load()
        selection = context.config.compare().environment_selection or EnvironmentSelection()
        for name in (selection.current, selection.previous or "", *(key[1] for key in _read_lockfiles(context))):
            if has_requested_versions(name, config):
                return cls(context, name)
        head = NodeEnvironment(context, get_head_node(config), UNMANAGED_ENVIRONMENT_NAME)
        platform = head.query_installation_state().platform
        lockfile = _open_package_cache(context).resolve_lockfile(*versions, platform)
        environment = cls(context, lockfile.name)
        if not dry_run:
            environment._save_lockfile(platform, lockfile)
        return environment

    def install(self, node: RayNode, *, dry_run: bool) -> list[str]:
        on_node = NodeEnvironment(self._context, node, self.name)
        if (state := on_node.query_installation_state()).is_installed:
            return []
        if not dry_run:
            on_node.install(self._get_package_files(state.platform, node), state)
        return [f"install {describe_environment(self.name)}"]

    def _get_package_files(self, platform: Platform, node: RayNode) -> dict[Path, str]:
        with self._package_files_mutex:
            if platform not in self._package_files_or_errors:
                try:
                    self._package_files_or_errors[platform] = self._fetch_files(platform)
                except DeploymentError as error:
                    self._package_files_or_errors[platform] = error
        if isinstance(files_or_error := self._package_files_or_errors[platform], DeploymentError):
            raise NodeError(files_or_error.what, where=f"{node.name}: {files_or_error.where}", fix=files_or_error.fix)
        return files_or_error

    def _fetch_files(self, platform: Platform) -> dict[Path, str]:
        """Fetch the packages of a platform's lock file. A missing one is created, and saved on the cluster."""
        cache = _open_package_cache(self._context)
        if not (lockfile := _read_lockfiles(self._context).get((ENVIRONMENT_SECTION, self.name, str(platform)))):
            ((python_version, ray_version),) = ENVIRONMENT_NAME_PATTERN.findall(self.name)
            self._save_lockfile(platform, lockfile := cache.resolve_lockfile(python_version, ray_version, platform))
        return cache.fetch_files(lockfile, platform)

    def _save_lockfile(self, platform: Platform, lockfile: EnvironmentLockfile) -> None:
        self._context.coordinator.update_shared_config(
            {(ENVIRONMENT_SECTION, self.name, str(platform)): lockfile.model_dump()}
        )


def _read_lockfiles(context: ClusterContext) -> dict[tuple[str, ...], EnvironmentLockfile]:
    lockfiles = {}
    for key, value in context.config.compare().environment_records.items():
        with suppress(ValueError):  # the entry was removed, or is not a lock file
            lockfiles[key] = EnvironmentLockfile.model_validate(value)
    return lockfiles


def _open_package_cache(context: ClusterContext) -> PackageCache:
    from sage_cluster.provisioning.environments.packages import PackageCache  # noqa: PLC0415 - few starts install

    return PackageCache(context.config.load().deploy, partial(context.report, "controller"))
