"""The one preparation before every start of a node: finds what it lacks, and supplies that unless it is a dry run."""

from __future__ import annotations

import threading
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from importlib import import_module
from typing import TYPE_CHECKING

from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError
from sage_cluster.model import NodeResult
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.deploy.pins import link_pinned_release
from sage_cluster.on_node.protocol import PinLinkSpec, ReleaseInventory
from sage_cluster.parallel import run_on_nodes
from sage_cluster.provisioning.environments.own import Environment
from sage_cluster.provisioning.environments.selection import open_environment
from sage_cluster.provisioning.release_record import EMPTY_INVENTORY, Release, get_package_name
from sage_cluster.provisioning.releases import ReleaseTracker

if TYPE_CHECKING:
    from sage_cluster.provisioning.copying import ReleaseCopier


class StartKind(Enum):
    """Decides whether a node starts with the deployed release or with the running one."""

    START = auto()  # the deployed one for a stopped head, and for a stopped node with a deployment of its own
    RESTART = auto()  # the deployed one
    RESUME = auto()  # the running one


@dataclass
class PreparedNode:
    """A node whose ``spec`` names the release to start, and the ``steps`` that were, or would be, needed for that."""

    node: RayNode
    steps: list[str] = field(default_factory=list)
    has_environment: bool = True
    applies_deployment: bool = False


class Preparation:
    """Prepares nodes for the cluster's environment, or for the ``environment`` that it is about to switch to.

    Create one for each step of an operation. Several threads may use it.
    """

    def __init__(
        self, context: ClusterContext, environment: Environment | None = None, *, dry_run: bool = False
    ) -> None:
        self._context, self._is_dry_run = context, dry_run
        self.environment = environment or open_environment(context)
        self.config = self.environment.load_config()
        self.releases = ReleaseTracker(context, self.config, dry_run=dry_run)
        self.releases.synchronise()
        self._copier: ReleaseCopier | None = None
        self._lock = threading.Lock()
        self._installations: dict[str, NodeResult] = {}

    def prepare(self, node: RayNode, kind: StartKind) -> PreparedNode:
        """Give a node its environment and its release, without disturbing a running Ray.

        Raises NodeError or SshError, in which case the node must not be started.
        """
        steps = self.environment.install(node, dry_run=self._is_dry_run)
        prepared = PreparedNode(node, steps, has_environment=not (steps and self._is_dry_run))
        if self.releases.record:
            inventory = self.releases.query(node) if prepared.has_environment else EMPTY_INVENTORY
            self.releases.adopt_if_changed({node.name: inventory})
            self._supply_releases(prepared, inventory, kind)
        if prepared.steps and not self._is_dry_run:
            self.environment.activate_if_selected([node])
            self._context.journal.record("prepared", node=node.name, steps=prepared.steps)
        return prepared

    def prepare_start(self, node: RayNode, kind: StartKind) -> PreparedNode:
        """Prepare a node that is about to start, and record the release that it will run."""
        if (prepared := self.prepare(node, kind)).applies_deployment:
            self.releases.update(lambda record: record.restart(node.name, self.releases.members))
        return prepared

    def prepare_or_exempt(self, node: RayNode) -> None:
        """Prepare a node that must start even without its code, and record that exception if it arises."""
        self.environment.install(node, dry_run=self._is_dry_run)
        try:
            self.prepare(node, StartKind.RESUME)
        except NodeError as error:
            self.releases.warn(node.name, f"it starts without deployed code: {error.what}")
            self.releases.update(lambda old: replace(old, running=old.running.assign({node.name: Release()})))

    def install_environment(self, nodes: Sequence[RayNode]) -> dict[str, NodeResult]:
        """Give nodes only their environment, so that code can be built for them. Returns the failures by node."""
        results = run_on_nodes(
            self._context,
            [node for node in nodes if self.environment.name and node.name not in self._installations],
            lambda node: {"steps": self.environment.install(node, dry_run=self._is_dry_run)},
            running_phase="preparing Python and Ray",
            success_phase="prepared",
            max_parallel=self.config.cluster.start_concurrency,
        )
        self._installations |= {result.name: result for result in results}
        return {name: result for name, result in self._installations.items() if not result.success}

    def needs_first_build(self, node: str) -> bool:
        """Return whether a project is configured, but none is deployed for the cluster or for this node."""
        deployed = self.releases.record.deployed
        return bool(self.config.deploy.content) and not (deployed.default or deployed.get(node))

    def supply_pinned_release(self, node: RayNode, release: Release) -> str:
        """Give a node a release that applications are pinned to, and return its path. Raises NodeError or SshError."""
        inventory = self.releases.query(node)
        directory = release.find_directory(inventory) or self._install(
            PreparedNode(node), inventory, release, switch=False
        )
        spec: PinLinkSpec = {**node.spec, "env": {}, "release": directory, "pin_name": release.name}
        return self._context.nodes.call(node, link_pinned_release, spec, node.spec["answer_timeout"])["path"]

    def _supply_releases(self, prepared: PreparedNode, inventory: ReleaseInventory, kind: StartKind) -> None:
        node, record, is_repair = prepared.node, self.releases.record, self._context.coordinator.is_repairing
        starts_anew = inventory["running"] is None and (node.role == "head" or node.name in record.deployed.exceptions)
        prepared.applies_deployment = not is_repair and (
            kind is StartKind.RESTART or (kind is StartKind.START and starts_anew)
        )
        deployed = record.deployed.get(node.name)
        if prepared.applies_deployment or not record.needs_restart(node.name):
            directory = self._link(prepared, inventory, deployed)
        else:
            running = record.running.get(node.name)
            if not (directory := running.find_directory(inventory)) and running:
                directory = self._install(prepared, inventory, running, switch=False)
            try:
                if not is_repair:  # a repair does not wait for code that it will not run
                    self._link(prepared, inventory, deployed)
            except NodeError as error:
                self.releases.warn(node.name, f"a restart would fail: {error.what}")
        if not (self._is_dry_run or (prepared.applies_deployment and node.role == "head")):  # a new head ends a pin
            for release in record.pinned_releases:
                self.supply_pinned_release(node, release)
        prepared.node = replace(node, spec={**node.spec, "release": directory})

    def _link(self, prepared: PreparedNode, inventory: ReleaseInventory, release: Release) -> str:
        """Point a node's ``current`` link at its deployed release, and return the name of that directory."""
        if not release:
            return ""
        directory = inventory["current"]
        if (former := get_package_name(directory)) not in release:
            directory = self._install(prepared, inventory, release, switch=True)
            if former:
                self.releases.warn(
                    prepared.node.name, f"the cluster's release {release.name} replaces its release {former}"
                )
        self.releases.set_linked(prepared.node.name)
        return directory

    def _install(self, prepared: PreparedNode, inventory: ReleaseInventory, release: Release, *, switch: bool) -> str:
        from sage_cluster.provisioning.copying import ReleaseCopier  # noqa: PLC0415 - most starts need no code

        with self._lock:
            copier = self._copier = self._copier or ReleaseCopier(self._context, self.releases, self.releases)
        directory = release.find_directory(inventory)
        prepared.steps.append(f"{'switch to' if directory else 'copy'} the release {release.name}")
        if not self._is_dry_run:
            return copier.install(prepared.node, release, inventory, switch=switch)["release"]
        if not directory:
            copier.check_available(prepared.node, release)
        return directory


def import_installers() -> None:
    """Import the modules that a preparation loads on demand. An upgrade replaces them under a long-running process."""
    for name in ("copying", "environments.packages"):
        import_module(f"{__package__}.{name}")
