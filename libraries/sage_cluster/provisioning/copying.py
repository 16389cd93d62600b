"""Brings a recorded release to a node, from the nodes that have it. Nothing is built."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import cast

from sage_cluster.context import ClusterContext
from sage_cluster.deployment.exported import ExportedRelease, ExportError
from sage_cluster.deployment.package import NODE_CONFIG_FILE_NAME, Package, render_node_config
from sage_cluster.deployment.platform import NodePlatform
from sage_cluster.deployment.porting import port_release
from sage_cluster.deployment.session import NodeDeployer
from sage_cluster.errors import DeploymentError, NodeError
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.protocol import DeployResponse, ReleaseInventory
from sage_cluster.provisioning.release_record import Release, get_package_name
from sage_cluster.provisioning.releases import ReleaseTracker


class ReleaseCopier:
    """Copies releases from the environment of ``source`` to that of ``target``. Several threads may use it."""

    def __init__(self, context: ClusterContext, source: ReleaseTracker, target: ReleaseTracker) -> None:
        self._context, self._source, self._target = context, source, target
        self._settings = target.config.deploy
        self._deployer = NodeDeployer(context.pool)
        self._lock = threading.Lock()
        self._inventories: dict[str, ReleaseInventory | None] = {}
        self._exports: dict[tuple[str, str], ExportedRelease] = {}

    def install(
        self, node: RayNode, release: Release, inventory: ReleaseInventory, *, switch: bool = True
    ) -> DeployResponse:
        """Install and test a release on a node, and with ``switch`` make it current. Raises NodeError or SshError."""
        if directory := release.find_directory(inventory):
            with_release = replace(node, spec={**node.spec, "release": directory})
            return self._deployer.rollback(with_release, timeout=self._settings.timeout, operation_id="")
        self._context.report(node.name, f"copying {release.name}")
        platform, problems = NodePlatform.of(self._deployer.query_python_info(node)), list[str]()
        for exported in self._iter_best_exports(release, platform, problems):
            try:
                with self._lock:
                    package = port_release(exported, release.requires, platform, self._settings)
                return self._send(pin_running_release(node, self._target), package, exported, switch=switch)
            except DeploymentError as error:
                problems.append(": ".join(filter(None, (error.where, error.what))))
        raise _make_unavailable_error(node, release, problems)

    def check_available(self, node: RayNode, release: Release) -> None:
        """Raise NodeError unless a reachable node has the release that ``node`` needs."""
        if not next(self._iter_exports(release), None):
            raise _make_unavailable_error(node, release, [])

    def _send(self, node: RayNode, package: Package, exported: ExportedRelease, *, switch: bool) -> DeployResponse:
        keep, timeout = self._settings.keep, self._settings.timeout
        open_session = partial(self._deployer.open_session, node, releases_to_keep=keep, timeout=timeout)
        # The download comes first, because a node gives up on a controller that is silent during the upload.
        with open_session(dry_run=True) as session:
            session.reset_timeout(timeout)
            missing_digests = session.query_missing_file_digests(package)
        with self._lock:
            exported.download(missing_digests)
        config_text = render_node_config(self._context.config.load_as_dict(), node)
        package = package.with_text_file(NODE_CONFIG_FILE_NAME, config_text)
        report = partial(self._context.report, node.name)
        response = self._deployer.deploy(open_session(), package, timeout=timeout, report=report, switch=switch)
        return cast(DeployResponse, response)

    def _iter_best_exports(
        self, release: Release, platform: NodePlatform, problems: list[str]
    ) -> Iterator[ExportedRelease]:
        """Yield the copies of a release, beginning with one for this platform. Failures are added to ``problems``."""
        unseen, deferred = set(release.packages), []
        for exported in self._iter_exports(release):
            unseen.discard(get_package_name(exported.directory))
            try:
                with self._lock:
                    is_same_platform = exported.platform == platform
            except ExportError as error:
                problems.append(f"{error.where}: {error.what}")
                continue
            if is_same_platform:
                yield exported
            else:
                deferred.append(exported)
            while deferred and not unseen:
                yield deferred.pop(0)
        yield from deferred

    def _iter_exports(self, release: Release) -> Iterator[ExportedRelease]:
        """Yield each node's copy of a release. Nodes that may be down are asked only if the witnesses do not do."""
        witnesses = self._context.coordinator.responding_witness_names
        for is_witness in (True, False):
            nodes = [node for node in self._source.nodes if (node.name in witnesses) == is_witness]
            with self._lock:
                unasked = [node for node in nodes if node.name not in self._inventories]
                self._inventories |= dict.fromkeys(node.name for node in unasked) | self._source.survey(unasked)
            for node in nodes:
                if (inventory := self._inventories[node.name]) and (directory := release.find_directory(inventory)):
                    exported = ExportedRelease(self._context.pool, node, directory, self._settings)
                    yield self._exports.setdefault((node.name, directory), exported)


def pin_running_release(node: RayNode, releases: ReleaseTracker) -> RayNode:
    """Return the node with a request to keep the releases that a repair may need, whatever ``deploy.keep`` says."""
    record = releases.record
    needed = [record.running.default, *record.running.exceptions.values(), *record.pinned_releases]
    pinned = {package for release in needed for package in release.packages}
    is_needed = releases.is_cluster_wanted()
    return replace(node, spec={**node.spec, "pinned_packages": sorted(pinned)}) if is_needed else node


def _make_unavailable_error(node: RayNode, release: Release, problems: list[str]) -> NodeError:
    reason = "; ".join(list(dict.fromkeys(problems))[:3]) or "no node that answers has it"
    return NodeError(
        f"it cannot get the release {release.name}: {reason}",
        where=node.name,
        fix="correct that and try again, or run 'sage-cluster deploy' and 'sage-cluster restart'",
    )
