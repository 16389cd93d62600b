"""Runs the configured health checks, and decides which workers to quarantine.

The results are not shared between supervisors, so a new one checks a stopped worker before repairing it.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from sage_cli.waiting import Deadline
from sage_cluster.context import ClusterContext
from sage_cluster.errors import SageError
from sage_cluster.nodes.spec import RayNode, get_health_check_timeout
from sage_cluster.on_node.watching.health_check import check_health
from sage_cluster.ssh.pool import map_in_parallel

log = logging.getLogger(__name__)


@dataclass
class _CheckState:
    """The state of a node's health check.

    ``failure_count`` is the number of consecutive failures, and ``failure_message`` is the latest error message.
    """

    node: RayNode
    next_check_due: Deadline = field(default_factory=lambda: Deadline(0))
    failure_count: int = 0
    failure_message: str = ""
    has_raylet: bool = False
    is_unhealthy: bool = False
    is_reported: bool = False

    @property
    def has_reached_failure_limit(self) -> bool:
        """Whether the health check has failed often enough to consider quarantining the node.

        The limit is ``health_check.failures`` consecutive failures, or a single failure if the node has no running
        raylet. The result is False for a node that is already marked as unhealthy.
        """
        return not self.is_unhealthy and self.failure_count >= (
            self.node.spec["health_check"]["failures"] if self.has_raylet else 1
        )


class HealthCheckRunner:
    """Runs the nodes' health checks. Only `run_due_checks` and `check_workers_before_repair` block on the network."""

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._check_state_by_node: dict[str, _CheckState] = {}
        self._lock = threading.Lock()

    def set_nodes(self, nodes: Iterable[RayNode], manually_started_names: Collection[str]) -> None:
        """Set the nodes to check.

        Earlier failures are cleared for the nodes in ``manually_started_names``, which an operator has just started.
        """
        check_state_by_node = {}
        for node in nodes:
            if "health_check" in node.spec:
                existing_state = (
                    None if node.name in manually_started_names else self._check_state_by_node.get(node.name)
                )
                check = check_state_by_node[node.name] = existing_state or _CheckState(node)
                if check.node != node:
                    check.node, check.next_check_due = node, Deadline(0)
        self._check_state_by_node = check_state_by_node

    def get_failure_message(self, name: str) -> str:
        return check.failure_message if (check := self._check_state_by_node.get(name)) else ""

    def is_unhealthy(self, name: str) -> bool:
        return check.is_unhealthy if (check := self._check_state_by_node.get(name)) else False

    def get_unhealthy_names(self) -> set[str]:
        return {name for name, check in self._check_state_by_node.items() if check.is_unhealthy}

    def run_due_checks(self) -> list[RayNode]:
        """Run the health checks that are due, and return the unhealthy workers that need to be drained."""
        due_check_states = [check for check in self._check_state_by_node.values() if check.next_check_due.has_expired()]
        self._run_and_evaluate_checks(due_check_states)
        return [check.node for check in due_check_states if check.is_unhealthy and check.has_raylet]

    def check_workers_before_repair(self, names: Collection[str]) -> None:
        self._run_and_evaluate_checks(
            [
                check
                for name, check in self._check_state_by_node.items()
                if name in names and check.node.role == "worker"
            ]
        )

    def _run_and_evaluate_checks(self, checks: list[_CheckState]) -> None:
        self._run_checks(checks)
        if not any(check.has_reached_failure_limit for check in checks):
            return
        all_check_states, checked_names = (
            list(self._check_state_by_node.values()),
            {check.node.name for check in checks},
        )
        # Check the other nodes too, because a broken check or a shared outage would also affect them.
        self._run_checks(
            [check for check in all_check_states if check.node.name not in checked_names and not check.failure_message]
        )
        with self._lock:
            failing_node_count = sum(bool(check.failure_message) for check in all_check_states)
            are_most_nodes_failing = failing_node_count > max(1, len(all_check_states) / 2)
            for check in checks:
                if not check.has_reached_failure_limit:
                    continue
                if are_most_nodes_failing:
                    self._report_unhealthy(
                        check,
                        f"{failing_node_count} of {len(all_check_states)} nodes fail their checks, so none is drained",
                    )
                elif check.node.role == "head":
                    self._report_unhealthy(check, "the head cannot be drained")
                elif check.is_reported:  # the nodes of a shared outage do not all recover in the same round
                    check.failure_count, check.is_reported = 0, False
                else:
                    check.is_unhealthy = True

    def _report_unhealthy(self, check: _CheckState, reason: str) -> None:
        if not check.is_reported:
            check.is_reported = True
            self._context.journal.record("unhealthy", node=check.node.name, reason=reason, error=check.failure_message)

    def _run_checks(self, checks: list[_CheckState]) -> None:
        if checks:
            for check, error in map_in_parallel(
                checks, self._run_check, self._context.config.load().ssh.max_connections
            ):
                if isinstance(error, SageError):  # the node's watcher handles an unresponsive node
                    log.warning("%s: the health check gave no result: %s", check.node.name, error)

    def _run_check(self, check: _CheckState) -> None:
        spec = check.node.spec
        try:
            result = self._context.nodes.call(
                check.node, check_health, spec, get_health_check_timeout(spec) + spec["answer_timeout"]
            )
        finally:
            check.next_check_due = Deadline(spec["health_check"]["interval"])
        with self._lock:
            check.failure_message, check.has_raylet = result["failure"], result["has_raylet"]
            check.failure_count = check.failure_count + 1 if check.failure_message else 0
            if not check.failure_message:
                check.is_unhealthy = check.is_reported = False
