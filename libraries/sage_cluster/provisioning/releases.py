"""Reads and writes the record of releases, and keeps it in step with what the nodes show.

The record is stored beside the definition. A node's `current` link names its deployed release.
The record lists the nodes whose link was last seen right.
If one of those has moved, somebody deployed without the record, and that is adopted; any other node has missed a
deployment. Witnesses report their releases with each lease request, so this check costs no request.
"""

from __future__ import annotations

import json
import sys
import threading
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from functools import cache, cached_property, lru_cache
from typing import Any

from pydantic import TypeAdapter

from sage_cluster.config.schema import Config
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.witnesses import get_witnesses
from sage_cluster.errors import SageError
from sage_cluster.nodes.answers import NoPythonError
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.on_node.deploy.inventory import inventory
from sage_cluster.on_node.protocol import NodeSpec, ReleaseInventory
from sage_cluster.provisioning.release_record import EMPTY_INVENTORY, Inventories, Release, ReleaseRecord
from sage_cluster.ssh.pool import map_in_parallel

RELEASES_KEY_PREFIX = "releases in "
"""Key prefix in the definition, followed by an environment."""
_UPDATE_LOCK = threading.RLock()  # parallel repairs have a tracker each


class ReleaseTracker:
    """The releases in the environment of ``config``. With ``dry_run``, changes stay in this object."""

    def __init__(self, context: ClusterContext, config: Config, *, dry_run: bool = False) -> None:
        self.config = config
        self.members = [config.head.host, *config.names_by_place.values()]
        self._context, self._is_dry_run = context, dry_run
        self._key = f"{RELEASES_KEY_PREFIX}{config.environment_name}"
        self._unsaved: ReleaseRecord | None = None

    @property
    def record(self) -> ReleaseRecord:
        if self._unsaved is not None:
            return self._unsaved
        return _parse_record(self._context.config.cache.read(self.config.head.host).value(self._key))

    @cached_property
    def nodes(self) -> list[RayNode]:
        return [get_head_node(self.config), *get_worker_nodes(self.config)]

    def update(self, change: Callable[[ReleaseRecord], ReleaseRecord]) -> None:
        with _UPDATE_LOCK:
            if (record := change(self.record)) == self.record:
                return
            if self._is_dry_run:
                self._unsaved = record
            else:
                self._context.coordinator.record_fact(self._key, json.dumps(asdict(record), default=sorted))

    def set_linked(self, node: str, *, is_linked: bool = True) -> None:
        """Record whether a node's ``current`` link points at its deployed release."""
        if (node in self.record.linked) != is_linked:
            self.update(lambda record: replace(record, linked=record.linked ^ {node}))

    def is_cluster_wanted(self) -> bool:
        """Return whether any node should be running."""
        return bool(self._context.membership.read_wanted_nodes())

    def apply_if_stopped(self) -> None:
        """Make the deployed releases the running ones if the cluster is stopped, and so needs no restart."""
        if not self.is_cluster_wanted():
            self.update(lambda record: replace(record, running=record.deployed))

    def query(self, node: RayNode) -> ReleaseInventory:
        """Return the releases on a node. Raises NodeError or SshError."""
        spec: NodeSpec = {**node.spec, "env": {}}
        try:
            return self._context.nodes.call(node, inventory, spec, node.spec["answer_timeout"])
        except NoPythonError:
            if node.uses_managed_environment:
                return EMPTY_INVENTORY
            raise

    def survey(self, nodes: Sequence[RayNode] | None = None) -> dict[str, ReleaseInventory]:
        """Return the releases on those of these nodes, or of all nodes, that answer."""
        answers = map_in_parallel(self.nodes if nodes is None else nodes, self.query, self.config.ssh.max_connections)
        return {node.name: answer for node, answer in answers if not isinstance(answer, SageError)}

    def synchronise(self) -> None:
        """Adopt what the nodes show and the record lacks.

        The witnesses report their releases with each lease request, so usually no node is asked.
        """
        reports = self._context.coordinator.get_witness_records(self.config)
        seen = {name: report.get("code", EMPTY_INVENTORY) for name, report in reports.items()}
        self.adopt_if_changed(seen)
        if not self.record or self._context.coordinator.is_repairing or any(each["current"] for each in seen.values()):
            return
        if not self.record.is_abandoned(self.survey(), self.members):
            return
        name = next(filter(None, map(self.record.deployed.get, self.members)), Release()).name
        self.update(lambda _: ReleaseRecord())
        self.warn(self.members[0], f"no node has the release {name} any more; only a deployment brings code back")

    def warn(self, node: str, warning: str) -> None:
        if not self._is_dry_run:
            self._context.operations.warn(node, warning)

    def adopt_if_changed(self, seen: Inventories) -> None:
        """Ask all nodes for their releases and adopt them, if the inventories in ``seen`` contradict the record."""
        with _UPDATE_LOCK:
            if self.with_adopted(seen) == self.record:
                return
            coordinator, silent = self._context.coordinator, set()
            if coordinator.is_repairing:  # a repair must not wait for dead nodes
                silent = {node.name for node in get_witnesses(self.config)} - coordinator.responding_witness_names
            inventories = {name: each for name, each in seen.items() if name not in self.members}
            inventories |= self.survey([node for node in self.nodes if node.name in seen or node.name not in silent])
            self.update(lambda _: self.with_adopted(inventories))

    def with_adopted(self, inventories: Inventories) -> ReleaseRecord:
        return self.record.adopt(inventories, self.members, self.identify)

    def identify(self, package: str) -> Release:
        """Return the release of a package, with its packages for other platforms as far as they are known."""
        release = self.record.find_release(package)
        if release != Release((package,)):
            return release
        return Release(tuple(dict.fromkeys(self.find_deployment(package).get("releases", release.packages))))

    def find_deployment(self, package: str) -> dict[str, Any]:
        """Return this controller's last journal event of building a package, or {} if it has none."""
        return next((event for event in reversed(self._events) if package in event.get("releases", ())), {})

    @cached_property
    def _events(self) -> list[Any]:
        return self._context.journal.last(sys.maxsize)


@lru_cache(maxsize=4)  # a start reads the record for every node
def _parse_record(text: str) -> ReleaseRecord:
    try:
        return _get_adapter().validate_json(text) if text else ReleaseRecord()
    except ValueError:  # a damaged record is adopted from the nodes again
        return ReleaseRecord()


@cache
def _get_adapter() -> TypeAdapter[ReleaseRecord]:
    return TypeAdapter(ReleaseRecord)
