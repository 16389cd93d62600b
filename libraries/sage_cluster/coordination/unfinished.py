"""Tracks operations that have begun but not ended. The list is stored on the cluster, so every operator sees it."""

from __future__ import annotations

import json
from typing import NamedTuple

from pydantic import TypeAdapter

from sage_cluster.coordination.intent import UNFINISHED_OPERATIONS_KEY, Intent
from sage_cluster.coordination.lease import get_user_at_host
from sage_cluster.operation import Kind, Operation

MAX_UNFINISHED_OPERATIONS = 10
SUPERSEDED_KINDS_BY_KIND = {
    Kind.CLUSTER: (Kind.CLUSTER, Kind.NODES, Kind.SCALE, Kind.MOVE),
    Kind.MOVE: (Kind.MOVE,),
    Kind.DEPLOY: (Kind.DEPLOY,),
    Kind.UNINSTALL: (Kind.INSTALL,),
    Kind.INSTALL: (Kind.UNINSTALL,),
}
"""Maps each kind of operation to the kinds of interrupted operations that it supersedes."""


class UnfinishedOperation(NamedTuple):
    """A command that has begun but not ended.

    ``author`` is the user who first ran the command, and ``clock`` is the logical timestamp of that run.
    """

    kind: str
    command: str
    author: str
    clock: int


_OPERATION_LIST_ADAPTER = TypeAdapter(list[UnfinishedOperation])


def list_unfinished_operations(intent: Intent) -> list[UnfinishedOperation]:
    """Return the unfinished operations, oldest first. Return an empty list if the stored data is damaged."""
    try:
        return _OPERATION_LIST_ADAPTER.validate_json(intent.value(UNFINISHED_OPERATIONS_KEY) or "[]")
    except ValueError:
        return []


def find_operation_to_resume(intent: Intent, operation: Operation) -> UnfinishedOperation | None:
    return next((entry for entry in list_unfinished_operations(intent) if entry.command == operation.command), None)


def encode_unfinished_operations_with(intent: Intent, operation: Operation, timestamp: int) -> str:
    """Return the list of unfinished operations as JSON, with ``operation`` added."""
    new_entries = (
        []
        if find_operation_to_resume(intent, operation)
        else [(operation.kind, operation.command, get_user_at_host(), timestamp)]
    )
    return json.dumps([*list_unfinished_operations(intent), *new_entries][-MAX_UNFINISHED_OPERATIONS:])


def encode_unfinished_operations_without(intent: Intent, operation: Operation) -> str:
    """Return the list of unfinished operations as JSON, with ``operation`` removed.

    Superseded operations are removed too: for example, an uninstall supersedes an interrupted install. Returns an empty
    string if no operation remains.
    """
    superseded_kinds = SUPERSEDED_KINDS_BY_KIND.get(operation.kind, ())
    remaining_entries = [
        entry
        for entry in list_unfinished_operations(intent)
        if entry.command != operation.command and entry.kind not in superseded_kinds
    ]
    return json.dumps(remaining_entries) if remaining_entries else ""
