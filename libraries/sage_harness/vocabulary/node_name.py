"""Argument types for node and host names. They are validated before a test accesses any machine."""

from __future__ import annotations

import difflib
import os
import re
from collections.abc import Sequence
from functools import cache
from typing import Self

from sage_cli.data import list_data_files
from sage_harness.vocabulary.choices import format_suggestion
from sage_lab import Topology
from sage_lab.inventory import Inventory
from sage_lab.model import SPARE
from sage_results.recording.verdict import InconclusiveError

STANDARD_NODE_NAME_PATTERN = re.compile(r"head|worker-[1-9]\d*|new-worker(-[1-9]\d*)?")
EXAMPLE_NODE_NAMES = ["head", *(f"worker-{number}" for number in range(1, 11)), SPARE]
TYPO_SIMILARITY_THRESHOLD = 0.75  # minimum similarity, from 0 to 1, for a host to count as a misspelt node name


class NodeName(str):
    """A node's name: ``head``, ``worker-1``, ``worker-2`` and so on, or ``new-worker``.

    Topology files (``resources/topologies``, ``SAGE_LAB_TOPOLOGY``) can define spare nodes with other names. The
    machine names in the ``SAGE_LAB_INVENTORY`` file are valid too.
    """

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a node name such as ``head`` or ``worker-1``. Raises ValueError for an unknown one."""
        name = text.strip().lower()
        if is_valid_node_name(name):
            return cls(name)
        raise ValueError(
            f"unknown node '{text}'{format_suggestion(text, list_node_names(), keep_separators=True)} "
            f"Nodes are: head, worker-1, worker-2 and so on, {', '.join(_load_custom_node_names())}"
        )


class Host(str):
    """A node's name, another host name or an address, optionally as ``host:port``.

    A name that looks like a misspelt node name is rejected.
    """

    __slots__ = ()

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse a host or ``host:port``. Raises ValueError if it looks like a misspelt node name."""
        host, colon, port = text.strip().rpartition(":")
        name = host if colon and port.isdigit() else text.strip()
        similar_names = difflib.get_close_matches(
            name.lower(), list_node_names(), n=1, cutoff=TYPO_SIMILARITY_THRESHOLD
        )
        if similar_names and not is_valid_node_name(name):
            raise ValueError(f"unknown node '{text}'; did you mean '{similar_names[0]}'?")
        return cls(text.strip())


def require_at_least_one_node(nodes: Sequence[str]) -> None:
    """Raise InconclusiveError if ``nodes`` is empty, so that a check cannot pass without checking any node."""
    if not nodes:
        raise InconclusiveError("no node was named, so nothing was checked; name at least one, such as worker-1")


def is_valid_node_name(name: str) -> bool:
    """Return whether ``name`` is a valid name for a lab node."""
    return bool(STANDARD_NODE_NAME_PATTERN.fullmatch(name)) or name in _load_custom_node_names()


def list_node_names() -> list[str]:
    """Return the node names to suggest when a name is misspelt.

    Only the first ten workers are included, although higher numbers are valid too.
    """
    return list(dict.fromkeys([*EXAMPLE_NODE_NAMES, *_load_custom_node_names()]))


@cache
def _load_custom_node_names() -> tuple[str, ...]:
    node_names = [SPARE]
    for path in list_data_files("resources/topologies", ".yaml").values():
        node_names += Topology.load(path).spares
    if topology := os.environ.get("SAGE_LAB_TOPOLOGY"):
        node_names += Topology.load(topology).spares
    if inventory_path := os.environ.get("SAGE_LAB_INVENTORY"):
        node_names += [machine.name for machine in Inventory.load(inventory_path).machines]
    return tuple(dict.fromkeys(node_names))
