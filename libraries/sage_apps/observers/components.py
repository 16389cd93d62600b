"""Track the nodes on which an application's deployments, actors, placement groups and tasks run."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import NamedTuple, Self

from sage_lab.faults.on_node.actor_faults import ANY_REPLICA, is_named
from sage_results.recording.events import Event

DEPLOYMENT_KIND, ACTOR_KIND, PLACEMENT_GROUP_KIND, TASK_KIND = "deployment", "actor", "placement group", "task"
HEAD_NODE_NAME = "head"
MAX_LISTED_ITEMS = 6
_GENERATED_NAME_PATTERN = re.compile(r"[0-9a-f]{8}|#")


class Component(NamedTuple):
    """One part of an application: a Serve deployment, actor class, placement group or task function.

    A component can have several interchangeable instances, such as the replicas of a deployment.
    """

    kind: str
    name: str

    def is_actor(self, name: str = "") -> bool:
        """Return whether this is an actor class or a deployment, and has ``name`` if that is given."""
        class_name = f"{ANY_REPLICA}:{self.name}" if self.kind == DEPLOYMENT_KIND else self.name
        return self.kind in {ACTOR_KIND, DEPLOYMENT_KIND} and (not name or is_named(class_name, name))

    def __str__(self) -> str:
        return f"{self.kind} {self.name}" + (" (Tune's trials)" if self.name == "ImplicitFunc" else "")


Placement = Mapping[Component, Counter[str]]
"""The number of copies of each component on each node."""


@dataclass(frozen=True)
class PlacementHistory:
    """A timestamped record of which application components ran on which nodes."""

    snapshots: Sequence[tuple[float, Placement]]

    @classmethod
    def from_events(
        cls,
        gcs_events: Sequence[Event],
        process_events_by_node: Mapping[str, Sequence[Event]],
        node_names_by_address: Mapping[str, str],
    ) -> Self:
        """Build a history of which application components ran on which nodes.

        Actors and placement groups are read from ``gcs_events``. Tasks are recognised by the process titles in
        ``process_events_by_node``. ``node_names_by_address`` maps IP addresses to node names.
        """
        source_event_pairs = [("", event) for event in gcs_events if event.name == "placement"]
        actors = [actor for _, event in source_event_pairs for actor in event.details["actors"]]
        actor_node_pid_pairs = {(node_names_by_address.get(address), str(pid)) for _, address, pid in actors}
        # An actor's process title appears before the GCS lists the actor, and the actor may die in between.
        actor_classes = {strip_locals_prefix(name) for name, _, _ in actors}
        source_event_pairs += [
            (node, event)
            for node, node_events in process_events_by_node.items()
            for event in node_events
            if event.name == "titles"
        ]
        instances_by_source: dict[str, list[tuple[Component, str]]] = {}
        snapshots = []
        for source, event in sorted(source_event_pairs, key=lambda pair: pair[1].at):
            if source:
                process_titles = (
                    title for pid, title in event.details["titles"].items() if (source, pid) not in actor_node_pid_pairs
                )
                task_titles = (
                    title
                    for title in process_titles
                    if "__init__" not in title and title.partition(".")[0] not in actor_classes
                )
                instances_by_source[source] = [(Component(TASK_KIND, title), source) for title in task_titles]
            else:
                instances_by_source[source] = [
                    (component, node_names_by_address.get(address, HEAD_NODE_NAME))
                    for component, address in _iter_component_instances(event)
                ]
            placement: dict[Component, Counter[str]] = defaultdict(Counter)
            for component, node in (instance for instances in instances_by_source.values() for instance in instances):
                placement[component][node] += 1
            snapshots.append((event.at, dict(placement)))
        return cls(snapshots)

    @property
    def latest_placement(self) -> Placement:
        return self.snapshots[-1][1] if self.snapshots else {}

    def get_peak_instance_counts(self) -> Counter[Component]:
        """Return the peak number of simultaneous instances of each component."""
        peak_instance_counts: Counter[Component] = Counter()
        for _, placement in self.snapshots:
            peak_instance_counts |= Counter(
                {component: counts_by_node.total() for component, counts_by_node in placement.items()}
            )
        return peak_instance_counts

    def seconds_on_workers(self, end_time: float) -> dict[Component, float]:
        """Return each component's run time on workers: the seconds during which at least one worker ran it."""
        seconds_by_component: dict[Component, float] = defaultdict(float)
        intervals = pairwise([*(timestamp for timestamp, _ in self.snapshots), end_time])
        for (interval_start, interval_end), (_, placement) in zip(intervals, self.snapshots, strict=True):
            for component, counts_by_node in placement.items():
                if counts_by_node.keys() - {HEAD_NODE_NAME}:
                    seconds_by_component[component] += max(interval_end - interval_start, 0.0)
        return dict(seconds_by_component)

    def find_components_on_nodes_during(
        self, nodes: Collection[str], start_time: float, end_time: float
    ) -> set[Component]:
        """Return the components that ran on any of the given nodes between ``start_time`` and ``end_time``."""
        placements_at_start = [placement for timestamp, placement in self.snapshots if timestamp <= start_time][-1:]
        later_placements = [placement for timestamp, placement in self.snapshots if start_time < timestamp <= end_time]
        return {
            component
            for placement in (*placements_at_start, *later_placements)
            for component in find_components_on_nodes(placement, nodes)
        }


def find_components_on_nodes(placement: Placement, nodes: Collection[str]) -> set[Component]:
    return {component for component, counts_by_node in placement.items() if counts_by_node.keys() & set(nodes)}


def find_worker_with_most_instances(
    placement: Placement, component: Component, other_components: Collection[Component]
) -> str | None:
    """Return the worker that runs the most instances of a component, or None if no worker runs any.

    In a tie, the worker that runs the largest number of ``other_components`` is chosen.
    """
    instance_counts = placement.get(component, Counter())
    return max(
        sorted(instance_counts.keys() - {HEAD_NODE_NAME}),
        key=lambda node: (
            instance_counts[node],
            len(find_components_on_nodes(placement, [node]).intersection(other_components)),
        ),
        default=None,
    )


def strip_locals_prefix(name: str) -> str:
    """Strip the ``function.<locals>.`` prefix from the name of a class or function.

    Ray reports such names sometimes with the prefix and sometimes without it.
    """
    return name.rpartition("<locals>.")[2]


def format_short_list(items: Iterable[object]) -> str:
    """Format items as a sorted, comma-separated list. A long list is truncated and ends with "and N more"."""
    names = sorted(map(str, items))
    return ", ".join(names[:MAX_LISTED_ITEMS]) + (
        f" and {len(names) - MAX_LISTED_ITEMS} more" if names[MAX_LISTED_ITEMS:] else ""
    )


def _iter_component_instances(event: Event) -> Iterable[tuple[Component, str]]:
    for class_name, address, _ in event.details["actors"]:
        name = strip_locals_prefix(class_name)
        deployment = name.removeprefix("ServeReplica:")
        yield (
            Component(ACTOR_KIND if deployment == name else DEPLOYMENT_KIND, deployment.removeprefix("default:")),
            address,
        )
    for name, bundle, address in event.details["groups"]:
        # Generated names differ between runs, so a group without a user-defined name is identified by its resources.
        resources_text = " + ".join(f"{amount:g} {resource}" for resource, amount in sorted(bundle.items()))
        yield (
            Component(
                PLACEMENT_GROUP_KIND,
                name if name and not _GENERATED_NAME_PATTERN.search(name) else f"bundle of {resources_text}",
            ),
            address,
        )
