"""The argument type that selects the nodes for a fault, by name or by description.

Targets are validated before a test accesses any machine.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Self

from sage_cli.chinese_words import translate_prefix
from sage_harness.membership import ClusterMachines
from sage_harness.ray_processes import (
    list_ray_worker_titles,
    list_replica_deployment_names,
    list_tasks_and_actors,
    read_node_labels,
    read_node_resources,
)
from sage_harness.vocabulary.choices import format_suggestion, normalise_name
from sage_harness.vocabulary.node_name import is_valid_node_name, list_node_names
from sage_lab.faults.on_node.actor_faults import ANY_REPLICA
from sage_lab.faults.on_node.dependency_faults import DEPENDENCIES_DIRECTORY
from sage_lab.faults.targets import MIN_WORKERS_BY_TARGET, SELECTOR_BY_TARGET, split_at_plus
from sage_lab.providers import Machine
from sage_results.recording.verdict import InconclusiveError

AND = " + "
ACTOR = "the node of actor"
"""The prefix of a target that names an actor class."""
REPLICA_OF = "a node with a replica of"
"""The prefix of a target that names a Ray Serve deployment."""
EACH_COMPONENT = "each component"
"""A special target that repeats a fault until it has hit every deployment, actor class and placement group."""
DEPENDENCY_TARGET_PREFIX = "dependency"
"""The prefix of a target that names a server started with `Start Dependency`."""
LABEL = "a node with label"
"""The prefix of a target that names a label, as ``name=value`` or ``name``."""


class NoSuchNodeError(AssertionError):
    """Raised when no node currently matches a fault's target."""

    ROBOT_SUPPRESS_NAME = True


def _find_node_hosting(
    nodes: Iterable[Machine], required_name: str, item_description: str, list_item_names: Callable[[Machine], set[str]]
) -> Machine:
    """Return the first node that has an item (such as an actor, replica or label) named ``required_name``.

    ``list_item_names(node)`` returns the names of a node's items. If ``required_name`` is empty, any item matches.
    Raises NoSuchNodeError if no node matches.
    """
    all_names: set[str] = set()
    for node in nodes:
        names_on_node = list_item_names(node)
        if required_name in names_on_node or (names_on_node and not required_name):
            return node
        all_names |= names_on_node
    raise NoSuchNodeError(
        f"no {item_description} was on any node, should be on one; there were: {', '.join(sorted(all_names)) or 'none'}"
    )


def _move_head_to_end(nodes: Sequence[Machine]) -> list[Machine]:
    return [*nodes[1:], *nodes[:1]]


def _list_actor_classes(node: Machine) -> set[str]:
    return {
        normalise_name(title.partition(".")[0])
        for title in list_ray_worker_titles(node)
        if not title.startswith("IDLE")
    }


def _list_deployment_names(node: Machine) -> set[str]:
    return set(map(normalise_name, list_replica_deployment_names(node)))


def _list_labels(node: Machine) -> set[str]:
    return {text for name, value in read_node_labels(node).items() for text in (name, f"{name}={value}")}


def _list_resources(node: Machine) -> set[str]:
    return {name for name, amount in read_node_resources(node).items() if amount}


def _list_dependencies(node: Machine) -> set[str]:
    return set(node.run(["ls", DEPENDENCIES_DIRECTORY]).stdout.split())


def _reject_each_component_target(_: list[Machine]) -> list[Machine]:
    raise ValueError(
        f"'{EACH_COMPONENT}' has to be the only target of 'Job Should Survive' or 'Service Should Survive'"
    )


WORDS: dict[str, Callable[[list[Machine]], list[Machine]]] = {
    **SELECTOR_BY_TARGET,
    "the busiest worker": lambda nodes: [max(nodes[1:], key=lambda node: len(list_tasks_and_actors(node)))],
    "a node with a replica": lambda nodes: [
        _find_node_hosting(_move_head_to_end(nodes), "", "replica", _list_deployment_names)
    ],
    "a node with a gpu": lambda nodes: [_find_node_hosting(_move_head_to_end(nodes), "GPU", "GPU", _list_resources)],
    EACH_COMPONENT: _reject_each_component_target,
}
_MIN_WORKERS_BY_TARGET = {**MIN_WORKERS_BY_TARGET, "the busiest worker": 1}


class Target(str):
    """The nodes to act on: a node's name or a description. Join several with ``+``.

    The descriptions are: the head, one worker, two workers, all workers, every node, the busiest worker, a node with a
    replica, a node with a replica of DEPLOYMENT, a node with a GPU, a node with label NAME=VALUE, the node of actor
    CLASS, dependency NAME, and for a job or service: each component. A description chooses among the nodes that the
    cluster's configuration has at that moment. To target a spare or a removed worker, use its name or dependency NAME.
    """

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse node names or descriptions joined by ``+``. Raises ValueError for an unknown one."""
        return cls(AND.join(map(_parse_single_target, split_at_plus(text))))

    @property
    def parts(self) -> list[Target]:
        return [Target(part) for part in self.split(AND)]

    @property
    def dependencies(self) -> list[str]:
        """Return the names of the dependency servers in this target, such as ``redis`` for ``dependency redis``."""
        return [
            part.removeprefix(f"{DEPENDENCY_TARGET_PREFIX} ")
            for part in self.parts
            if part.startswith(f"{DEPENDENCY_TARGET_PREFIX} ")
        ]

    @property
    def actors(self) -> list[str]:
        """Return the actor classes and deployments that this target names."""
        return [
            part.removeprefix(prefix).strip()
            for part in self.parts
            for prefix in (ACTOR, REPLICA_OF)
            if part.startswith(f"{prefix} ")
        ] or [ANY_REPLICA] * ("a node with a replica" in self.parts)

    def list_missing_workers(self, lab: Sequence[Machine]) -> list[str]:
        """Return the names of the missing workers if the lab is too small for a target such as ``two workers``."""
        required_count = max(_MIN_WORKERS_BY_TARGET.get(part, 0) for part in self.parts)
        worker_count = sum(node.role == "worker" for node in lab)
        return [f"worker-{number}" for number in range(worker_count + 1, required_count + 1)]

    def resolved(self, machines: ClusterMachines) -> Target:
        """Return a copy of this target in which descriptions such as ``one worker`` are replaced by node names.

        A description is replaced only if it matches exactly one node. ``dependency NAME`` is left unchanged. Raises
        AssertionError if no node matches a description.
        """
        parts_with_nodes = [(part, part.nodes(machines)) for part in self.parts]
        return Target(
            AND.join(
                nodes[0] if len(nodes) == 1 and not part.dependencies else part for part, nodes in parts_with_nodes
            )
        )

    def nodes(self, machines: ClusterMachines) -> list[str]:
        """Return the names of the nodes that currently match this target. Raises AssertionError if there are none."""
        return list(dict.fromkeys(name for part in self.parts for name in _find_matching_nodes(part, machines)))


def _parse_single_target(text: str) -> str:
    text = translate_prefix(text, "targets")
    phrase = " ".join(text.lower().split())
    if phrase.startswith(f"{LABEL} "):  # labels are case-sensitive
        label = text.split(maxsplit=len(LABEL.split()))[-1]
        return f"{LABEL} {'='.join(part.strip() for part in label.split('=', 1))}"
    if (
        phrase in WORDS
        or is_valid_node_name(phrase)
        or phrase.startswith((f"{ACTOR} ", f"{REPLICA_OF} ", f"{DEPENDENCY_TARGET_PREFIX} "))
    ):
        return phrase
    hint = format_suggestion(text, [*WORDS, *list_node_names()], keep_separators=True)
    valid_targets = ", ".join(
        [*WORDS, f"{REPLICA_OF} NAME", f"{LABEL} NAME=VALUE", f"{ACTOR} NAME", f"{DEPENDENCY_TARGET_PREFIX} NAME"]
    )
    raise ValueError(f"unknown target '{text}'{hint} Targets are: {valid_targets}, or a node's name")


def _find_matching_nodes(phrase: str, machines: ClusterMachines) -> list[str]:
    if missing_workers := Target(phrase).list_missing_workers(machines):
        raise InconclusiveError(
            f"the cluster has too few workers for '{phrase}'; add {len(missing_workers)}, or raise WORKER_COUNT"
        )
    cluster_nodes = [node for node in machines if node.role != "spare"]
    if dependencies := Target(phrase).dependencies:
        spares_first = sorted(machines, key=lambda node: node.role != "spare")  # its spare may have joined since
        hosts = (node for node in spares_first if node.health().state == "running")
        return [_find_node_hosting(hosts, dependencies[0], f"dependency '{dependencies[0]}'", _list_dependencies).name]
    if phrase.startswith(ACTOR):
        actor_class_name = normalise_name(phrase.removeprefix(ACTOR))
        return [
            _find_node_hosting(cluster_nodes, actor_class_name, f"actor '{actor_class_name}'", _list_actor_classes).name
        ]
    if phrase.startswith(REPLICA_OF):
        deployment = normalise_name(phrase.removeprefix(REPLICA_OF))
        return [
            _find_node_hosting(
                _move_head_to_end(cluster_nodes), deployment, f"replica of '{deployment}'", _list_deployment_names
            ).name
        ]
    if phrase.startswith(LABEL):
        label = phrase.removeprefix(LABEL).strip()
        return [_find_node_hosting(_move_head_to_end(cluster_nodes), label, f"label '{label}'", _list_labels).name]
    if phrase in WORDS:
        if not any(node.role == "head" for node in machines):
            raise InconclusiveError(f"head.host is no node of the lab, so '{phrase}' is unclear; target a node by name")
        return [node.name for node in WORDS[phrase](cluster_nodes)]
    if phrase not in (names := [node.name for node in machines]):
        raise InconclusiveError(
            f"this run has no node {phrase}; target one of {', '.join(names)}, or raise WORKER_COUNT"
        )
    return [str(phrase)]
