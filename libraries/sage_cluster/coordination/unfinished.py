"""The operations that were begun and have not ended, as the intent lists them for every controller."""

from __future__ import annotations

import json
from typing import NamedTuple

from pydantic import TypeAdapter

from sage_cluster.coordination.intent import UNFINISHED, Intent
from sage_cluster.coordination.lease import this_author
from sage_cluster.operation import Kind, Operation

MAX_ENTRIES = 10
SUPERSEDED = {
    Kind.CLUSTER: (Kind.CLUSTER, Kind.NODES, Kind.SCALE, Kind.MOVE),
    Kind.MOVE: (Kind.MOVE,),
    Kind.DEPLOY: (Kind.DEPLOY,),
    Kind.UNINSTALL: (Kind.INSTALL,),
    Kind.INSTALL: (Kind.UNINSTALL,),
}
"""Maps each kind of operation to the kinds of interrupted operations that it supersedes."""


class Unfinished(NamedTuple):
    """A command, and the ``author`` and ``clock`` of its first attempt."""

    kind: str
    command: str
    author: str
    clock: int


_LIST = TypeAdapter(list[Unfinished])


def unfinished_in(intent: Intent) -> list[Unfinished]:
    """The listed operations, oldest first; none if the entry is damaged."""
    try:
        return _LIST.validate_json(intent.value(UNFINISHED) or "[]")
    except ValueError:
        return []


def first_attempt(intent: Intent, operation: Operation) -> Unfinished | None:
    return next((entry for entry in unfinished_in(intent) if entry.command == operation.command), None)


def with_begun(intent: Intent, operation: Operation, clock: int) -> str:
    """The value of UNFINISHED while this operation runs."""
    new = [] if first_attempt(intent, operation) else [(operation.kind, operation.command, this_author(), clock)]
    return json.dumps([*unfinished_in(intent), *new][-MAX_ENTRIES:])


def with_ended(intent: Intent, operation: Operation) -> str:
    """The value of UNFINISHED once this operation has ended."""
    superseded = SUPERSEDED.get(operation.kind, ())
    left = [e for e in unfinished_in(intent) if e.command != operation.command and e.kind not in superseded]
    return json.dumps(left) if left else ""
