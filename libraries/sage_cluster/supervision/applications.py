"""Reports declared Serve applications that have become unhealthy, or are back."""

from __future__ import annotations

import logging
import time

from sage_cli.waiting import Deadline
from sage_cluster.context import ClusterContext
from sage_cluster.errors import NodeError, SshError
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.on_node.protocol import WorkStatusRow
from sage_cluster.steps.application_watch import STARTING_STATES

POLL_SECONDS = 10.0
STEADY_SECONDS = 15.0
"""How long a new state must last. Serve replaces a lost replica sooner, and a failing one can run for a moment."""
log = logging.getLogger(__name__)


class ApplicationMonitor:
    """Journals one event when an application becomes unhealthy, and one when it is back."""

    def __init__(self, context: ClusterContext) -> None:
        self._context = context
        self._unhealthy_names: set[str] = set()
        self._changed_at: dict[str, float] = {}
        self._next_poll_deadline = Deadline(0)

    def poll(self) -> None:
        """Ask the head about the declared applications, unless that was done a moment ago."""
        config = self._context.config.load()
        if not config.work.serve or not self._next_poll_deadline.has_expired():
            return
        self._next_poll_deadline = Deadline(POLL_SECONDS)
        try:
            rows = self._context.nodes.probe(get_head_node(config), include_versions=False).get("work", ())
        except (NodeError, SshError) as error:  # the head's watcher reports an unresponsive head
            log.debug("the declared applications were not checked: %s", error)
            return
        for row in rows:
            if row["kind"] == "application":
                self.observe(row, time.monotonic())

    def observe(self, row: WorkStatusRow, now: float) -> None:
        """Note an application's state. One that is starting gets ``work.timeout`` before it counts as unhealthy."""
        name, is_running = row["name"], row["state"] == "RUNNING"
        if is_running != (name in self._unhealthy_names):
            self._changed_at.pop(name, None)
            return
        is_starting = row["state"] in STARTING_STATES
        patience = self._context.config.load().work.timeout if is_starting else STEADY_SECONDS
        if now - self._changed_at.setdefault(name, now) < patience:
            return
        del self._changed_at[name]
        self._unhealthy_names ^= {name}
        if is_running:
            self._context.journal.record("application recovered", node="work", application=name)
        else:
            reason = ": ".join(filter(None, (row["state"], row["message"])))
            self._context.journal.record("application unhealthy", node="work", application=name, reason=reason)

    def forget_pending(self) -> None:
        """Drop the changes that have not lasted yet, because an operator is changing the cluster."""
        self._changed_at.clear()
