"""Helpers that skip a test if the lab lacks a node that the test needs.

A common case is the spare, an extra node that does not initially belong to the cluster.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NoReturn

from sage_harness.gaps import GapError
from sage_harness.vocabulary.target import Target
from sage_lab import Lab
from sage_lab.model import SPARE


def need_spare(lab: Lab, given: Iterable[object]) -> None:
    """Skip the test if it uses the spare node, ``new-worker``, and the lab does not have one.

    ``given`` holds the arguments of a keyword. They may refer to the node as ``host`` or ``host:port``.
    """
    need_nodes(lab, [SPARE], given)


def need_nodes(lab: Lab, expected: Iterable[str], given: Iterable[object]) -> None:
    """Skip the test if a keyword needs a node that the lab lacks.

    ``given`` holds the keyword's arguments, which may name nodes as ``host`` or ``host:port``. A missing node causes a
    skip only if its name is also in ``expected``. The test is also skipped if the lab has too few workers for a target
    such as ``two workers``.
    """
    arguments = list(given)
    for argument in arguments:
        if isinstance(argument, Target) and (missing_workers := argument.list_missing_workers(lab.nodes)):
            skip_without(lab, missing_workers)
    names_not_in_lab = {str(argument).partition(":")[0] for argument in arguments} - {node.name for node in lab.nodes}
    if missing_nodes := [name for name in expected if name in names_not_in_lab]:
        skip_without(lab, missing_nodes)


def skip_without(lab: Lab, nodes: Sequence[str]) -> NoReturn:
    """Skip the test because the lab lacks these nodes. The skip message explains how to add them."""
    raise GapError(describe_missing_nodes(lab, nodes), SPARE if list(nodes) == [SPARE] else "workers")


def describe_missing_nodes(lab: Lab, nodes: Sequence[str]) -> str:
    """Return a message that names these nodes, and the command that adds them to the lab."""
    return f"this lab has no {', '.join(nodes)}; to add: {lab.how_to_add(nodes)}"
