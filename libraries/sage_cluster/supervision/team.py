"""The supervisor as one of several controllers: its lease, its chores, and whom it tells what happened."""

from __future__ import annotations

from collections.abc import Mapping

from sage_cluster.config.schema import RecoveryConfig
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.coordinator import coordinator_of
from sage_cluster.coordination.intent import MOVED
from sage_cluster.model import SupervisorView
from sage_cluster.on_node.intent import ALL
from sage_cluster.supervision.alerts import Alerts
from sage_cluster.supervision.chores import Chores
from sage_cluster.supervision.event_command import EventCommand
from sage_cluster.supervision.leadership import SERVICE_OPERATION, Leadership
from sage_cluster.supervision.metrics import Metrics
from sage_cluster.supervision.repair import Repairer


class Alone:
    """What a supervisor asks of its team, answered for one that has none."""

    is_service = False

    def start(self, repairer: Repairer) -> None:
        """The supervisor begins."""

    def stop(self) -> None:
        """The supervisor ends."""

    def show(self, states: Mapping[str, SupervisorView]) -> None:
        """The supervisor's view has changed."""

    def follow(self, settings: RecoveryConfig) -> str:  # noqa: ARG002
        """Apply the settings, about once a second while no operator is active. Returns a reason to end, if any."""
        return ""

    def head_is(self, node_id: str) -> None:
        """As `Chores.head_is`."""

    def repair_was_deferred(self) -> None:
        """Another controller may be at work."""

    def may_repair(self) -> bool:
        return True

    def other_operator_is_active(self) -> bool:
        return False


class Team(Alone):
    """That of a supervisor process. One that ``is_service`` outlives a stop, and waits for the next start."""

    def __init__(self, context: ClusterContext, *, is_service: bool) -> None:
        self.is_service = is_service
        self._context = context
        self._coordinator = coordinator_of(context)
        self._leadership = Leadership(context, SERVICE_OPERATION if is_service else "supervise")
        self._metrics = Metrics(context, self._leadership)
        self._command = EventCommand(context)
        self._alerts = Alerts(context, self._leadership, [self._metrics, self._command])
        self._chores: Chores | None = None
        self._earlier_stop = self._coordinator.intent.entries.get(ALL)
        self._is_enabled = True

    def start(self, repairer: Repairer) -> None:
        self._coordinator.give_way = repairer.interrupt
        self._chores = Chores(repairer, self._leadership, self._may_do_chores)
        for part in (self._leadership, self._alerts, self._chores):
            part.start()

    def stop(self) -> None:
        for part in (self._chores, self._alerts, self._command, self._leadership, self._metrics):
            if part:
                part.stop()

    def show(self, states: Mapping[str, SupervisorView]) -> None:
        self._metrics.states = states
        self._leadership.show(states)

    def follow(self, settings: RecoveryConfig) -> str:
        self._metrics.serve(settings.metrics_host, settings.metrics_port)
        self._is_enabled = settings.enabled or not self.is_service
        if self.is_service or self._leadership.head_missed_stop or self._context.membership.wanted():
            return ""
        intent = self._coordinator.intent
        if successor := intent.value(MOVED):
            return f"{intent.author(MOVED)} moved the head to {successor}"
        return f"{intent.author(ALL)} stopped the cluster" if intent.entries.get(ALL) != self._earlier_stop else ""

    def head_is(self, node_id: str) -> None:
        if self._chores:
            self._chores.head_is(node_id)

    def repair_was_deferred(self) -> None:
        self._leadership.refresh_soon()

    def may_repair(self) -> bool:
        return self._is_enabled and self._leadership.is_leader and not self._leadership.is_paused

    def other_operator_is_active(self) -> bool:
        return self._leadership.other_operator_is_active

    def _may_do_chores(self) -> bool:
        return self.may_repair() and not self.other_operator_is_active() and not self._context.operations.current()
