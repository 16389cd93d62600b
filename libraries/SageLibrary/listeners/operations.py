"""Verifies that the reported result of each cluster operation matches the actual state of the nodes."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from sage_cluster import ClusterStatus, OperationResult
from sage_cluster.coordination.membership import Membership
from sage_harness.observers.operation_check import (
    find_journal_mismatches,
    find_local_state_mismatches,
    find_node_mismatches,
    find_status_mismatches,
)
from sage_harness.observers.process_table import RayStateByNode

if TYPE_CHECKING:
    from sage_apps.session import ApplicationSession

MAX_JOURNAL_EVENTS_TO_READ = 400
EXTERNAL_CHANGE_EVENT_KINDS = {"decided", "repairing", "repaired", "simulated failure"}
"""Journal events that mean a node was changed by a repair or a simulated failure, not by an operation."""


class OperationVerifier:
    """Verifies each cluster operation by inspecting all nodes. Mismatches are reported when the test ends."""

    def __init__(self, session: ApplicationSession) -> None:
        self._session, self._context = session, session.context
        self._snapshot: RayStateByNode | None = None
        self._snapshot_time = self._operation_start_time = 0.0
        self._nodes_meant_to_run: frozenset[str] = frozenset()
        self._last_seen_result: OperationResult | None = None
        self._last_seen_status: ClusterStatus | None = None
        self._problems: list[str] = []

    def record_state_before_operation(self) -> None:
        """Record the state of the nodes before an operation. The previous snapshot is reused if it is still valid."""
        if (warm := self._session.warm) and (warm.record.config or warm.own_package_settings):
            return  # the keyword may first stop the kept cluster, so the state before its operation is unknown
        if self._snapshot is None:
            self._take_snapshot()
        self._nodes_meant_to_run = Membership(self._context.cluster.config.path).read_wanted_nodes()
        self._operation_start_time = time.monotonic()

    def verify_after_keyword(self, *, injects_fault: bool = False, may_change_nodes: bool) -> None:
        """If the last keyword produced an operation result or a cluster status, verify it against the nodes.

        Set ``may_change_nodes`` if the keyword may have modified the nodes directly. The cached snapshot of the nodes
        is then discarded, and the cluster status is not verified.

        Set ``injects_fault`` if the keyword injected a fault after the operation. The operation's result is then not
        compared with the nodes, because the fault has changed them.
        """
        result, status = self._context.last_result, self._context.last_status
        try:
            if result is not None and result is not self._last_seen_result:
                self._verify_operation(result, injects_fault)
            if status is not None and status is not self._last_seen_status and not may_change_nodes:
                self._verify_status(status)
        finally:
            self._last_seen_result, self._last_seen_status, self._operation_start_time = result, status, 0.0
            if may_change_nodes:
                self._snapshot = None

    def discard_snapshot(self) -> None:
        """Discard the cached state of the nodes, so that the next check inspects them again."""
        self._snapshot = None

    def pop_problems(self) -> list[str]:
        """Return the problems found since the last call, and clear them."""
        problems, self._problems = self._problems, []
        return problems

    def _take_snapshot(self) -> RayStateByNode:
        self._snapshot_time = time.monotonic()
        self._snapshot = self._context.snapshot_ray_processes()
        return self._snapshot

    def _verify_operation(self, result: OperationResult, injects_fault: bool) -> None:
        if self._context.uses_external_commands:  # the result itself comes from the nodes
            self._take_snapshot()
            return
        elapsed_seconds, snapshot_before = (
            time.monotonic() - self._operation_start_time,
            self._snapshot if self._operation_start_time else None,
        )
        problems: list[str] = []
        if self._operation_start_time and hasattr(self._context.cluster, "operations"):
            events = [
                entry
                for entry in self._context.operations.journal.last(MAX_JOURNAL_EVENTS_TO_READ)
                if entry["monotonic"] >= self._snapshot_time
            ]
            if any(event["event"] in EXTERNAL_CHANGE_EVENT_KINDS for event in events):
                snapshot_before = None
            problems += find_journal_mismatches(
                result, [entry for entry in events if entry["monotonic"] >= self._operation_start_time], elapsed_seconds
            )
            problems += find_local_state_mismatches(result, self._context.cluster.config, self._nodes_meant_to_run)
        if not injects_fault:
            problems += find_node_mismatches(result, snapshot_before, self._take_snapshot())
        self._problems += [f"after '{result.operation}' {problem}" for problem in problems]

    def _verify_status(self, status: ClusterStatus) -> None:
        """Check that a reported cluster status matches the actual state of the nodes.

        A node may be changing state during the check. After a mismatch, the status is therefore queried once more, and
        only the mismatches in the new status are recorded.
        """
        if self._snapshot is not None and not list(find_status_mismatches(status, self._snapshot)):
            return
        if list(find_status_mismatches(status, self._take_snapshot())):
            refreshed_status = self._context.cluster.status_cluster()
            self._problems += find_status_mismatches(refreshed_status, self._take_snapshot())
