"""Elects one of a cluster's supervisors as the leader. Only the leader repairs nodes.

The leader is the supervisor that holds the lease, which is a lock that expires unless it is renewed.
"""

from __future__ import annotations

import json
import logging
import random
import threading
from collections.abc import Mapping
from contextlib import suppress

from sage_cli.waiting import Deadline
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import REPAIRS_PAUSED_KEY
from sage_cluster.coordination.lease import (
    OPERATION_LEASE_NAME,
    SUPERVISOR_LEASE_NAME,
    describe_holder,
    has_holder_exited,
)
from sage_cluster.coordination.witnesses import find_latest_lease
from sage_cluster.errors import SageError
from sage_cluster.model import SupervisorView
from sage_cluster.operation import Operation

FAST_RENEWAL_INTERVAL_SECONDS = 1.0
"""The lease renewal interval while repairs are blocked by another operator or by unreachable nodes."""
MAX_PUBLISHED_NODE_STATES = 50
MAX_PUBLISHED_REASON_CHARS = 200
log = logging.getLogger(__name__)


class Leadership:
    """Acquires and renews the supervisor lease in a background thread.

    Each request for the lease also fetches the cluster's shared state. From that state, the supervisor learns whether
    an operator has paused repairs or is running a command.
    """

    def __init__(self, context: ClusterContext, operation: Operation) -> None:
        self.is_leader = False
        self.is_paused = False
        self.other_operator_is_active = False
        self.head_missed_stop_command = False
        self._context = context
        self._operation = operation
        self._coordinator = context.coordinator
        self._lease = self._coordinator.create_lease(SUPERVISOR_LEASE_NAME, operation)
        self._unhealthy_states_json = ""
        self._standby_reason = ""
        self._lock = threading.Lock()
        self._wake_event = threading.Event()
        self._is_stopping = False

    def start(self) -> None:
        threading.Thread(target=self._run_renewal_loop, name="leadership", daemon=True).start()

    def stop(self) -> None:
        """Stop renewing the lease and release it, so that another supervisor can take over immediately."""
        self._is_stopping = True
        self._wake_event.set()
        with suppress(SageError):
            self._lease.release()
        self._coordinator.pool.close()

    def publish_states(self, states: Mapping[str, SupervisorView]) -> None:
        """Share the states of unhealthy nodes with other operators. The states are sent with the next lease renewal."""
        unhealthy_nodes = [
            (name, node_status) for name, node_status in states.items() if node_status["state"] != "running"
        ][:MAX_PUBLISHED_NODE_STATES]
        self._unhealthy_states_json = json.dumps(
            {
                name: [node_status["state"], node_status["reason"][:MAX_PUBLISHED_REASON_CHARS]]
                for name, node_status in unhealthy_nodes
            }
        )

    def refresh_lease_soon(self) -> None:
        self._wake_event.set()

    def refresh_lease(self) -> None:
        """Renew or acquire the supervisor lease now. A failed request is logged, and raises no error."""
        with self._lock:
            try:
                if not self._is_stopping:
                    self._renew_or_acquire_lease()
            except SageError as error:
                log.debug("the supervisor's lease was not renewed: %s", error)

    def _run_renewal_loop(self) -> None:
        while not self._is_stopping:
            try:
                self.refresh_lease()
            except Exception:  # without this thread nothing would be repaired again
                log.exception("renewing the supervisor's lease failed and is retried")
            are_repairs_blocked = self.other_operator_is_active or not self._lease.has_majority
            interval_seconds = (
                min(self._lease.renewal_interval_seconds, FAST_RENEWAL_INTERVAL_SECONDS)
                if are_repairs_blocked
                else self._lease.renewal_interval_seconds
            )
            deadline = Deadline(interval_seconds * random.uniform(0.8, 1.0))  # noqa: S311 - jitter only breaks ties
            while not self._wake_event.wait(min(FAST_RENEWAL_INTERVAL_SECONDS, deadline.remaining_seconds())):
                if deadline.has_expired() or (self.is_leader and self._unhealthy_states_json != self._lease.note):
                    break
            self._wake_event.clear()

    def _renew_or_acquire_lease(self) -> None:
        config, lease = self._context.config.load(), self._lease
        if config.head.host != lease.config.head.host:
            lease.release()
            self._lease = (lease := self._coordinator.create_lease(SUPERVISOR_LEASE_NAME, self._operation))
            self.is_leader = False
        lease.config, lease.note = config, self._unhealthy_states_json
        if self.is_leader and not lease.renew(wait_for_all=True):
            self.is_leader = False
            lease.release()
        if not self.is_leader:
            other_leader = lease.try_acquire()
            self.is_leader = other_leader is None
            self._record_leadership_change(f"{describe_holder(other_leader)} supervises" if other_leader else "")
        if self.is_leader:
            self._coordinator.update_quorum_loss_timer(lease)
        operation_lease = find_latest_lease(lease.records_by_witness.values(), OPERATION_LEASE_NAME)
        operation_lease_holder = operation_lease["holder"] if operation_lease and operation_lease["is_live"] else None
        self.other_operator_is_active = bool(
            operation_lease_holder
            and operation_lease_holder["controller"] != lease.holder["controller"]
            and not has_holder_exited(operation_lease_holder)
        )
        self.is_paused = bool(self._coordinator.intent.value(REPAIRS_PAUSED_KEY))
        self.head_missed_stop_command = any(record["missed_stop"] for record in lease.records_by_witness.values())

    def _record_leadership_change(self, standby_reason: str) -> None:
        if standby_reason != self._standby_reason:
            self._standby_reason = standby_reason
            self._context.journal.record("standing by" if standby_reason else "taking over", reason=standby_reason)
