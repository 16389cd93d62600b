"""Groups the supervisor's leader election, background tasks, alerts and metrics."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from sage_cluster.config.schema import RecoveryConfig
from sage_cluster.context import ClusterContext
from sage_cluster.model import SupervisorView
from sage_cluster.on_node.cluster_record.intent import CLUSTER_STOP_KEY, NEW_HEAD_HOST_KEY
from sage_cluster.operation import SUPERVISE_OPERATION, SUPERVISE_SERVICE_OPERATION
from sage_cluster.supervision.alerts import AlertDispatcher
from sage_cluster.supervision.event_command import EventCommandRunner
from sage_cluster.supervision.health import NodeRecord
from sage_cluster.supervision.health_checks import HealthCheckRunner
from sage_cluster.supervision.leadership import Leadership
from sage_cluster.supervision.maintenance import MaintenanceTasks
from sage_cluster.supervision.metrics import MetricsExporter
from sage_cluster.supervision.repair import Repairer


class SupervisorComponents:
    """Runs a supervisor's leader election, background tasks, alerts and metrics.

    If ``is_service`` is true, the supervisor keeps running after the cluster is stopped.
    """

    def __init__(self, context: ClusterContext, *, is_service: bool) -> None:
        self.is_service = is_service
        self._context = context
        self._coordinator = context.coordinator
        self._leadership = Leadership(context, SUPERVISE_SERVICE_OPERATION if is_service else SUPERVISE_OPERATION)
        self._metrics = MetricsExporter(context, self._leadership)
        self._event_command_runner = EventCommandRunner(context)
        self._alert_dispatcher = AlertDispatcher(context, self._leadership, [self._metrics, self._event_command_runner])
        self._maintenance: MaintenanceTasks | None = None
        self._initial_stop_entry = self._coordinator.intent.entries.get(CLUSTER_STOP_KEY)
        self._are_repairs_enabled = True

    def start(self, repairer: Repairer, checks: HealthCheckRunner) -> None:
        self._coordinator.yield_to_operator = repairer.interrupt
        self._maintenance = MaintenanceTasks(repairer, self._leadership, checks, self._may_run_maintenance)
        for component in (self._leadership, self._alert_dispatcher, self._maintenance):
            component.start()

    def stop(self) -> None:
        for component in (
            self._maintenance,
            self._alert_dispatcher,
            self._event_command_runner,
            self._leadership,
            self._metrics,
        ):
            if component:
                component.stop()

    def publish_states(
        self, states: Mapping[str, SupervisorView], records: Sequence[NodeRecord], *, has_all_workers: bool
    ) -> None:
        if self._maintenance:
            self._maintenance.has_all_workers = has_all_workers
        self._metrics.states_by_node, self._metrics.node_records = states, records
        self._leadership.publish_states(states)

    def apply_settings_and_check_exit(self, settings: RecoveryConfig) -> str:
        """Apply the recovery settings. Return the reason why the supervisor should exit, or an empty string."""
        self._metrics.serve(settings.metrics_host, settings.metrics_port)
        self._are_repairs_enabled = settings.enabled or not self.is_service
        if self.is_service or self._leadership.head_missed_stop_command or self._context.membership.read_wanted_nodes():
            return ""
        desired_cluster_state = self._coordinator.intent
        if new_head_host := desired_cluster_state.value(NEW_HEAD_HOST_KEY):
            return f"{desired_cluster_state.author(NEW_HEAD_HOST_KEY)} moved the head to {new_head_host}"
        return (
            f"{desired_cluster_state.author(CLUSTER_STOP_KEY)} stopped the cluster"
            if desired_cluster_state.entries.get(CLUSTER_STOP_KEY) != self._initial_stop_entry
            else ""
        )

    def set_head_id(self, node_id: str) -> None:
        if self._maintenance:
            self._maintenance.set_head_id(node_id)

    def on_repair_deferred(self) -> None:
        self._leadership.refresh_lease_soon()

    def is_leader(self) -> bool:
        return self._leadership.is_leader

    def may_repair(self) -> bool:
        return self._are_repairs_enabled and self._leadership.is_leader and not self._leadership.is_paused

    def other_operator_is_active(self) -> bool:
        return self._leadership.other_operator_is_active

    def _may_run_maintenance(self) -> bool:
        return self.may_repair() and not self.other_operator_is_active() and not self._context.operations.current()
