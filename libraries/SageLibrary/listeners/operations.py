"""Checks the result of every operation against the observed state."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from sage_cluster import ClusterStatus, OperationResult
from sage_cluster.coordination.membership import Membership
from SageLibrary.managers.choice import last_events
from SageLibrary.observers.operation_check import (
    wrong_beside_configuration,
    wrong_in_journal,
    wrong_in_status,
    wrong_on_nodes,
)
from SageLibrary.observers.process_table import Looks

if TYPE_CHECKING:
    from SageLibrary.context import Context

EVENTS = 400
BY_OTHERS = {"decided", "repairing", "repaired", "simulated failure"}
"""Events after which a node's Ray changed by another's doing."""


class OperationCheck:
    """Looks at all nodes once after each operation; what is wrong is kept until the test ends."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._seen: Looks | None = None
        self._seen_at = self._began = 0.0
        self._wanted: frozenset[str] = frozenset()
        self._result: OperationResult | None = None
        self._status: ClusterStatus | None = None
        self._problems: list[str] = []

    def begin(self) -> None:
        """An operation begins. What was seen last still holds, unless something else was done to the nodes since."""
        if self._seen is None:
            self._look()
        self._wanted = Membership(self._context.cluster.config.path).wanted()
        self._began = time.monotonic()

    def end(self, *, broke: bool = False, changed: bool) -> None:
        """A keyword ended: judge the operation or the status that it brought, if any.

        ``changed``: it may have done more to the nodes than that, and what was seen on them no longer holds.
        ``broke``: it broke something after the operation, so the nodes no longer show what the operation did.
        """
        result, status = self._context.last_result, self._context.last_status
        try:
            if result is not None and result is not self._result:
                self._judge_operation(result, broke)
            if status is not None and status is not self._status and not changed:
                self._judge_status(status)
        finally:
            self._result, self._status, self._began = result, status, 0.0
            if changed:
                self._seen = None

    def forget(self) -> None:
        """What was seen on the nodes no longer holds."""
        self._seen = None

    def problems(self) -> list[str]:
        """The problems since the last call."""
        found, self._problems = self._problems, []
        return found

    def _look(self) -> Looks:
        self._seen_at = time.monotonic()
        self._seen = self._context.look()
        return self._seen

    def _judge_operation(self, result: OperationResult, broke: bool) -> None:
        if self._context.managers_by_command:  # the result itself comes from the nodes
            self._look()
            return
        seconds, before = time.monotonic() - self._began, self._seen if self._began else None
        found: list[str] = []
        if self._began and hasattr(self._context.cluster, "operations"):
            events = [e for e in last_events(self._context.operations, EVENTS) if e["monotonic"] >= self._seen_at]
            if any(event["event"] in BY_OTHERS for event in events):
                before = None
            found += wrong_in_journal(result, [e for e in events if e["monotonic"] >= self._began], seconds)
            found += wrong_beside_configuration(result, self._context.cluster.config, self._wanted)
        if not broke:
            found += wrong_on_nodes(result, before, self._look())
        self._problems += [f"after '{result.operation}' {problem}" for problem in found]

    def _judge_status(self, status: ClusterStatus) -> None:
        """Only a status that contradicts what was seen before and what is seen now, twice, is wrong."""
        if self._seen is not None and not list(wrong_in_status(status, self._seen)):
            return
        if list(wrong_in_status(status, self._look())):
            again = self._context.cluster.status_cluster()
            self._problems += wrong_in_status(again, self._look())
