"""Keeps the declared Serve applications on one release while the nodes run several.

Serve keeps an application's pickled classes, but a replica imports all other modules from its raylet's release. So
while the nodes differ, declared applications are *pinned*: their runtime environment puts one release first on
`PYTHONPATH`, through a link that has the same name on every node. To Serve a new pin is a new version, which it rolls
out itself. A builder around the application's own (`on_node/deploy/pins.py`) pins the deployments that have their own
runtime environment.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from functools import reduce

from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SageError, SshError
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.declared_work.serve_applications import pin_applications
from sage_cluster.on_node.protocol import PinApplicationsSpec
from sage_cluster.provisioning.prepare import Preparation
from sage_cluster.provisioning.release_record import Pin, Release, ReleaseRecord
from sage_cluster.provisioning.releases import ReleaseTracker
from sage_cluster.ssh.pool import map_in_parallel
from sage_cluster.steps.application_watch import ApplicationWatch
from sage_cluster.steps.worker_steps import WorkerSteps


class ApplicationPinner:
    """Pins the declared applications to the release that most workers run, which is the record's running default."""

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self.releases = ReleaseTracker(context, context.config.load())

    def predict_record(self, restarted_names: Collection[str]) -> ReleaseRecord:
        """Return the record of releases as it will be after an operator has restarted these workers."""
        members = self.releases.members
        return reduce(lambda record, name: record.restart(name, members), restarted_names, self.releases.record)

    def find_release_to_pin(self, restarted_names: Collection[str] = ()) -> Release | None:
        """Return the release that the applications need for a restart of these workers, or None if they have it."""
        before, after = self.releases.record, self.predict_record(restarted_names)
        release = after.running.default
        if before.pin:
            return None if before.pin.release.matches(release) else release
        running = (record.running.get(name) for record in (before, after) for name in self.releases.members)
        return None if not release or all(map(release.matches, running)) else release

    def supply(self, release: Release) -> Pin:
        """Give the live nodes a release under its pin's path. The others get it before their start.

        Raises NodeError or SshError.
        """
        rows = WorkerSteps(self._context).probe_running_head()[0].get("nodes")
        dead_names = set(self.releases.members) - {row["node_name"] for row in rows or () if row["state"] == "ALIVE"}
        nodes = [node for node in self.releases.nodes if node.role == "head" or not rows or node.name not in dead_names]
        preparation, paths = Preparation(self._context), set()
        limit = self.releases.config.cluster.start_concurrency
        for _, path in map_in_parallel(nodes, lambda node: preparation.supply_pinned_release(node, release), limit):
            if isinstance(path, SageError):
                raise path
            paths.add(path)
        return Pin(release, tuple(sorted(paths)))

    def apply(self, pin: Pin) -> list[str]:
        """Tell Serve to move the declared applications to a pin, and return their names. Raises NodeError, SshError."""
        config = self._context.config.load()
        head = get_head_node(config)
        spec: PinApplicationsSpec = {**head.spec, "env": {}, "pin": [*pin.paths]}
        self._context.coordinator.check_lease_held()
        timeout = config.work.timeout + 3 * config.cluster.answer_timeout  # it uploads their directories again
        return self._context.nodes.call(head, pin_applications, spec, timeout)["names"]

    def save(self, pin: Pin) -> None:
        """Record the pin with which the applications are started from now on, also after a repair of the head."""
        self.releases.update(lambda record: replace(record, pin=pin))

    def pin_if_nodes_differ(self) -> None:
        """Record a pin for applications that are about to start on different releases.

        Raises NodeError or SshError if a live node cannot get the release, unless ``work.mix_releases`` is true.
        """
        if not self.releases.record.pin and (release := self.find_release_to_pin()):
            with self._warning_on_failure(release) if self.releases.config.work.mix_releases else nullcontext():
                self.save(self.supply(release))

    def follow_restart(self, names: Collection[str], *, check: bool) -> None:
        """Move the applications to the release for a restart of these workers, without waiting for their replicas.

        With ``check``, a failure raises NodeError or SshError, because the restart would then mix releases.
        """
        if self._context.coordinator.is_repairing or not any(map(self.releases.record.needs_restart, names)):
            return
        if not (release := self.find_release_to_pin(names)):
            return
        with nullcontext() if check else self._warning_on_failure(release):
            pin = self.supply(release) if ApplicationWatch(self._context).query()["declared"] else Pin()
            if pin:
                self.apply(pin)
            self.save(pin)

    @contextmanager
    def _warning_on_failure(self, release: Release) -> Iterator[None]:
        try:
            yield
        except (NodeError, SshError) as error:
            warning = f"declared applications may not run the release {release.name} until 'sage-cluster restart'"
            self.releases.warn(self.releases.members[0], f"{warning}: {error.where}: {error.what}")
