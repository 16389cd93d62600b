"""The edits that a running operation is about to apply, kept for any controller that repeats the operation."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from pydantic import TypeAdapter

from sage_cluster.config.definition import MEMBER, Key
from sage_cluster.coordination.lease import this_author
from sage_cluster.coordination.shared_config import PROPOSAL, SharedConfig
from sage_cluster.nodes.spec import RayNode, worker_nodes
from sage_cluster.operation import Operation

_CONTENT = TypeAdapter(tuple[str, list[tuple[Key, Any]]])


class Proposal:
    """The proposal of one command. It may hold secrets, so it is stored with the definition."""

    def __init__(self, shared: SharedConfig, operation: Operation) -> None:
        self._shared = shared
        self._key: Key = (PROPOSAL, operation.command)
        self._owner = f"{this_author()} {shared.path.resolve()}"

    def of_colleague(self, since: int) -> dict[Key, Any]:
        """The edits that another file has proposed since this clock, unless later edits have replaced them.

        An operator's own proposal does not count: they may have interrupted the command to correct their file.
        """
        now = self._shared.compare()
        if (entry := now.proposals.get(self._key)) and entry.clock >= since:
            with suppress(ValueError):  # withdrawn, or damaged
                owner, edits = _CONTENT.validate_python(entry.value)
                replaced = {*now.edits(), *(key for key, later in now.recorded.items() if later.clock > entry.clock)}
                return {key: value for key, value in edits if owner != self._owner and key[1:] and key not in replaced}
        return {}

    def offer(self) -> dict[Key, object]:
        """The values to record for this file's edits. Before the first start there is nothing to edit."""
        now = self._shared.compare()
        if now.adopted:
            return {}
        edits = now.edits() if now.recorded else {}
        return {self._key: [self._owner, list(edits.items())]} if edits else self.withdrawal()

    def withdrawal(self) -> dict[Key, object]:
        """The values to record when the operation has ended."""
        entry = self._shared.compare().proposals.get(self._key)
        return {self._key: None} if entry and entry.value else {}

    def edited_workers(self) -> list[RayNode]:
        """The workers that the edits add or change."""
        edits = self._shared.compare().edits()
        return [node for node in worker_nodes(self._shared.load()) if (MEMBER, node.name) in edits]
