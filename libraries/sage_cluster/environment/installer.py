"""Installs Python and Ray on the nodes, using the package versions pinned in the cluster's shared state."""

from __future__ import annotations

import threading
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property, partial
from pathlib import Path

from sage_cluster.config.environment import (
    ENVIRONMENT_NAME_PATTERN,
    ENVIRONMENT_SECTION,
    ENVIRONMENT_SELECTION_KEY,
    IMAGE_LOCK_NAME,
    UNMANAGED_ENVIRONMENT_NAME,
    EnvironmentSelection,
    get_requested_versions,
    has_requested_versions,
)
from sage_cluster.config.images import IMAGE_ENVIRONMENT_PREFIX
from sage_cluster.context import ClusterContext
from sage_cluster.environment.images import prepare_image, resolve_images
from sage_cluster.environment.lock import EnvironmentLockfile, Platform
from sage_cluster.environment.node import NodeEnvironment
from sage_cluster.environment.packages import PackageCache
from sage_cluster.errors import DeploymentError, NodeError
from sage_cluster.model import NodeResult
from sage_cluster.nodes.spec import RayNode, get_head_node
from sage_cluster.ssh.pool import map_in_parallel
from sage_cluster.steps.parallel import run_on_nodes


class Installer:
    """Installs Python and Ray environments on a cluster's nodes. Create one instance per operation.

    Methods may raise DeploymentError, NodeError or SshError.
    """

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._package_files_mutex = threading.Lock()
        self._package_files_or_errors: dict[tuple[str, Platform], dict[Path, str] | DeploymentError] = {}

    @property
    def environment_selection(self) -> EnvironmentSelection:
        return self._context.config.compare().environment_selection or EnvironmentSelection()

    def save_environment_selection(self, selection: EnvironmentSelection) -> None:
        """Record on the cluster which Python and Ray environment all later node starts and repairs must use."""
        self._context.coordinator.update_shared_config({ENVIRONMENT_SELECTION_KEY: selection.model_dump()})
        self._context.coordinator.publish_shared_config()

    def is_head_running(self) -> bool:
        with suppress(NodeError):  # the head may not have Python yet
            return bool(self._context.nodes.probe(get_head_node(self._context.config.load()))["raylet"])
        return False

    def resolve_requested_environment(self, *, save_lockfile: bool = True) -> str:
        """Return the name of an environment with the configured Python and Ray versions.

        If the cluster has no such environment, resolve the packages for a new one, and return the new environment's
        name.
        """
        config = self._context.config.load()
        if not (requested_versions := get_requested_versions(config)):
            return (
                self._resolve_images(is_dry_run=not save_lockfile)
                if config.requested_images.sections
                else UNMANAGED_ENVIRONMENT_NAME
            )
        for name in (
            self.environment_selection.current,
            self.environment_selection.previous or "",
            *(key[1] for key in self._lockfiles),
        ):
            if has_requested_versions(name, config):
                return name
        platform = (
            NodeEnvironment(self._context, get_head_node(config), UNMANAGED_ENVIRONMENT_NAME)
            .query_installation_state()
            .platform
        )
        lockfile = self._package_cache.resolve_lockfile(*requested_versions, platform)
        if save_lockfile:
            self._save_lockfile(lockfile.name, platform, lockfile)
        return lockfile.name

    def install(self, environment_name: str, nodes: Sequence[RayNode]) -> tuple[NodeResult, ...]:
        """Install an environment on the nodes that do not have it yet.

        Each result's ``details["has_release"]`` says whether the node has a deployed release of the project.
        """

        def install_on_node(node: RayNode) -> Mapping[str, object]:
            environment = NodeEnvironment(self._context, node, environment_name)
            if environment_name.startswith(IMAGE_ENVIRONMENT_PREFIX):
                prepare_image(self._context, node, may_pull=True)
                return {"has_release": bool(environment.query_release())}
            state = environment.query_installation_state()
            if environment_name != UNMANAGED_ENVIRONMENT_NAME and not state.is_installed:
                environment.install(self._get_package_files(environment_name, state.platform, node), state)
            return {"has_release": state.has_deployed_release}

        max_parallel = self._context.config.load().cluster.start_concurrency
        return run_on_nodes(
            self._context,
            nodes,
            install_on_node,
            running_phase="preparing Python and Ray",
            success_phase="prepared",
            max_parallel=max_parallel,
        )

    def install_current_environment(self, nodes: Sequence[RayNode]) -> list[NodeResult]:
        """Install the cluster's Python and Ray environment on ``nodes``. Return only the failed nodes' results.

        A new cluster has no environment yet, so one is first chosen from the versions in the configuration.
        """
        shared_config = self._context.config
        if not shared_config.compare().environment_selection and not self.is_head_running():
            self.save_environment_selection(
                EnvironmentSelection(current=self.resolve_requested_environment(), is_proven=False)
            )
        return [result for result in self.install(shared_config.load().environment_name, nodes) if not result.success]

    def activate_environment(self, nodes: Iterable[RayNode]) -> None:
        """Point each node's ``current`` symlink at the selected environment, and delete unused environments.

        Failures are ignored, because the next start repeats this step.
        """
        current_name, previous_name = self.environment_selection.current, self.environment_selection.previous or ""
        max_parallel = self._context.config.load().ssh.max_connections
        list(
            map_in_parallel(
                nodes,
                lambda node: NodeEnvironment(self._context, node, current_name).activate(previous_name),
                max_parallel,
            )
        )

    def drop_unused_lockfiles(self) -> None:
        environments_in_use = self.environment_selection.current, self.environment_selection.previous
        records = self._context.config.compare().environment_records
        image_keys = [key for key, value in records.items() if key[2:] == (IMAGE_LOCK_NAME,) and value]
        self._context.coordinator.update_shared_config(
            {key: None for key in (*self._lockfiles, *image_keys) if key[1] not in environments_in_use}
        )

    def _resolve_images(self, *, is_dry_run: bool) -> str:
        lock = resolve_images(self._context, may_pull=not is_dry_run)
        self._context.config.resolved_images[lock.environment_name] = lock
        if not is_dry_run:
            key = ENVIRONMENT_SECTION, lock.environment_name, IMAGE_LOCK_NAME
            self._context.coordinator.update_shared_config({key: lock.model_dump(mode="json")})
        return lock.environment_name

    @cached_property
    def _package_cache(self) -> PackageCache:
        return PackageCache(self._context.config.load().deploy, partial(self._context.report, "controller"))

    @property
    def _lockfiles(self) -> dict[tuple[str, ...], EnvironmentLockfile]:
        lockfiles = {}
        for key, value in self._context.config.compare().environment_records.items():
            with suppress(ValueError):  # the entry was removed, or is not a lock file
                lockfiles[key] = EnvironmentLockfile.model_validate(value)
        return lockfiles

    def _get_package_files(self, environment_name: str, platform: Platform, node: RayNode) -> dict[Path, str]:
        with self._package_files_mutex:
            if (environment_name, platform) not in self._package_files_or_errors:
                try:
                    self._package_files_or_errors[environment_name, platform] = self._package_cache.fetch_files(
                        self._get_or_resolve_lockfile(environment_name, platform), platform
                    )
                except DeploymentError as error:
                    self._package_files_or_errors[environment_name, platform] = error
        if isinstance(files_or_error := self._package_files_or_errors[environment_name, platform], DeploymentError):
            raise NodeError(files_or_error.what, where=f"{node.name}: {files_or_error.where}", fix=files_or_error.fix)
        return files_or_error

    def _get_or_resolve_lockfile(self, environment_name: str, platform: Platform) -> EnvironmentLockfile:
        """Return the lock file that pins an environment's packages for a platform.

        A missing lock file is created from the environment's Python and Ray versions, and is saved on the cluster.
        """
        if not (lockfile := self._lockfiles.get((ENVIRONMENT_SECTION, environment_name, str(platform)))):
            ((python_version, ray_version),) = ENVIRONMENT_NAME_PATTERN.findall(environment_name)
            self._save_lockfile(
                environment_name,
                platform,
                lockfile := self._package_cache.resolve_lockfile(python_version, ray_version, platform),
            )
        return lockfile

    def _save_lockfile(self, environment_name: str, platform: Platform, lockfile: EnvironmentLockfile) -> None:
        self._context.coordinator.update_shared_config(
            {(ENVIRONMENT_SECTION, environment_name, str(platform)): lockfile.model_dump()}
        )
