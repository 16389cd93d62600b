"""Detects dead, hung and unreachable nodes, and repairs them.

Repairs are retried with backoff, up to a limit. An operator's commands take precedence over repairs.
"""

from __future__ import annotations

import logging
import os
import sys
import threading
import time
from collections.abc import Callable, Collection
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace
from functools import partial

from sage_cli.waiting import Deadline
from sage_cluster.config.schema import Config, RecoveryConfig
from sage_cluster.context import ClusterContext
from sage_cluster.coordination.membership import NodeStartRecord
from sage_cluster.errors import ConfigError
from sage_cluster.model import StatesByNode
from sage_cluster.nodes.spec import RayNode, get_head_node, get_worker_nodes
from sage_cluster.operations.operations import PREEMPT_TIMEOUT_SECONDS
from sage_cluster.state.writing import is_file_missing
from sage_cluster.supervision.causes import record_cause_from_node, record_cause_from_verdict, record_cause_of_stall
from sage_cluster.supervision.damage import check_disks, check_parts
from sage_cluster.supervision.hang_limits import HangLimits
from sage_cluster.supervision.health import (
    MAX_BACKOFF_DOUBLINGS,
    REJOIN_TIMEOUT_SECONDS,
    Health,
    HealthVerdict,
    NodeEventQueue,
    NodeRecord,
    RepairAction,
    assess_health,
    compute_backoff_seconds,
    get_ray_node_states,
)
from sage_cluster.supervision.health_checks import HealthCheckRunner
from sage_cluster.supervision.repair import Repairer, RepairOutcome
from sage_cluster.supervision.team import SupervisorComponents
from sage_cluster.supervision.watcher import NodeWatcher

CYCLE_INTERVAL_SECONDS = 0.1
CONFIG_POLL_SECONDS = 1.0
MISSING_CONFIG_GRACE_SECONDS = 3.0
MIN_DETECTED_SUSPEND_SECONDS = 1.0
RESUME_GRACE_SECONDS = 5.0
"""How long missing heartbeats are ignored after the supervisor was suspended, so that it has time to reconnect."""
MAX_PARALLEL_REPAIRS = 8
SETTLED_HEALTH_STATES = (Health.RUNNING, Health.QUARANTINED)
ASSESSMENT_IDLE_TO_CPU_RATIO = 50
"""The idle time after assessing all nodes, as a multiple of the CPU time that the assessment took."""
MAX_ASSESSMENT_IDLE_SECONDS = 1.0  # journaling a mass failure takes long, and more failures may follow
THREAD_SWITCH_INTERVAL_SECONDS = 0.05
"""Thread switch interval. With the default 5 ms, 1,000 waiting threads request the GIL 200,000 times a second."""

log = logging.getLogger(__name__)
PublishStatesCallback = Callable[[StatesByNode], None]
"""A callback that receives the states of all nodes, keyed by name, whenever one of them changes."""


class Supervisor:
    """Monitors the nodes that should be running, and repairs those that fail.

    All observations and actions are recorded in the journal.
    """

    def __init__(
        self,
        context: ClusterContext,
        publish: PublishStatesCallback,
        still_holds_lock: Callable[[], bool] = lambda: True,
        *,
        is_service: bool = False,
    ) -> None:
        """Create a supervisor.

        A lock file prevents a second supervisor from starting. The supervisor calls ``still_holds_lock`` periodically,
        and exits once it no longer holds that lock.
        """
        self._context = context.with_new_ssh_pool()  # watches must not hold up requests to the witnesses
        self._still_holds_lock = still_holds_lock
        self._components = SupervisorComponents(context, is_service=is_service)
        self._journal = context.journal
        self._nodes = self._context.nodes
        self._repairer = Repairer(context.with_new_ssh_pool())
        self._health_checks = HealthCheckRunner(self._context)
        self._publish = publish
        self._event_queue = NodeEventQueue()
        self._records_by_node: dict[str, NodeRecord] = {}
        self._watchers: dict[str, NodeWatcher] = {}
        self._executor = ThreadPoolExecutor(max_workers=MAX_PARALLEL_REPAIRS, thread_name_prefix="repair")
        self._running_repairs: list[tuple[dict[str, RepairAction], Future[RepairOutcome]]] = []
        self._recovering_names: set[str] = set()
        self._last_start_by_node: dict[str, NodeStartRecord] = {}
        self._config: Config | None = None
        self._configured_nodes: tuple[RayNode, ...] = ()
        self._settings = context.config.load().recovery
        self._hang_limits = HangLimits.for_config(context.config.load())
        self._next_config_check, self._next_full_assessment = Deadline(0), Deadline(0)
        self._operator_priority_deadline = Deadline(0)
        self._was_operator_active = self._has_unpublished_changes = False
        self._config_error = ""
        self._missing_config_deadline: Deadline | None = None
        self._last_awake_time = 0.0
        self._errors_by_step: dict[str, str] = {}
        self._stop_event = threading.Event()
        self._stop_reason = ""

    def stop(self, reason: str = "it was stopped") -> None:
        """Ask the supervisor loop to exit. This method does not wait for the exit."""
        self._stop_reason = reason
        self._stop_event.set()

    def yield_to_operator(self) -> None:
        """Interrupt running repairs and postpone new ones, so that an operator's command can take the lock."""
        self._operator_priority_deadline = Deadline(PREEMPT_TIMEOUT_SECONDS)

    def run(self) -> None:
        """Run the supervisor loop until `stop` is called or the configuration file is removed.

        As a side effect, this method calls `sys.setswitchinterval`, which affects all threads of the process.
        """
        self._last_awake_time = time.clock_gettime(time.CLOCK_BOOTTIME)
        self._journal.record("supervisor started")
        sys.setswitchinterval(THREAD_SWITCH_INTERVAL_SECONDS)
        self._components.start(self._repairer, self._health_checks)
        while not (reason := self._get_exit_reason()):
            if not self._run_step_catching_errors("a cycle", self._run_cycle):
                self._stop_event.wait(CYCLE_INTERVAL_SECONDS)
        for watcher in self._watchers.values():
            watcher.stop()
        self._executor.shutdown(wait=False, cancel_futures=True)
        while any(not repair_future.done() for _, repair_future in self._running_repairs):
            self._repairer.interrupt()
            time.sleep(CYCLE_INTERVAL_SECONDS)
        self._components.stop()
        self._repairer.interrupt()
        self._context.close()
        self._journal.record("supervisor stopped", reason=reason)

    def _get_exit_reason(self) -> str:
        """Return the reason why the supervisor should exit, or an empty string if it should continue.

        A briefly missing configuration file is tolerated, because editors may move the file while saving it.
        """
        if self._stop_event.is_set():
            return self._stop_reason
        if not is_file_missing(self._context.config.path):
            self._missing_config_deadline = None
            return "" if self._still_holds_lock() else "its lock was removed, so that another one may supervise"
        self._missing_config_deadline = self._missing_config_deadline or Deadline(MISSING_CONFIG_GRACE_SECONDS)
        return (
            f"the configuration has been gone for {MISSING_CONFIG_GRACE_SECONDS:g} s"
            if self._missing_config_deadline.has_expired()
            else ""
        )

    def _run_cycle(self) -> None:
        """Run one cycle of the supervisor loop.

        A cycle applies node events, reloads the configuration, assesses the nodes and publishes their states. An error
        in one step does not prevent the others.
        """
        self._detect_suspension()
        nodes_with_process_exits = self._event_queue.wait_and_apply_events(
            self._records_by_node, CYCLE_INTERVAL_SECONDS
        )
        if is_file_missing(self._context.config.path):
            return  # A repair would recreate the file's directory if that was removed too.
        is_operator_active, was_operator_active = self._is_operator_command_running(), self._was_operator_active
        if is_operator_active:
            self._operator_priority_deadline = Deadline(0)
        elif not self._operator_priority_deadline.has_expired():
            is_operator_active = True
            self._repairer.interrupt()
        self._was_operator_active = is_operator_active
        # An operation may have changed the wanted nodes, so reload them before assessing any node.
        if (was_operator_active and not is_operator_active) or self._next_config_check.has_expired():
            self._next_config_check = Deadline(CONFIG_POLL_SECONDS)
            self._run_step_catching_errors("looking at the configuration", self._sync_watchers)
        # Skip one cycle after an operation, so that a waiting operator gets the lock before a repair does.
        can_assess_health = not is_operator_active and not was_operator_active
        # Assess nodes with a process exit or a repair at once. Assessing all nodes each time would take quadratic time.
        if can_assess_health and self._next_full_assessment.has_expired():
            start_cpu_seconds = time.thread_time()
            self._run_step_catching_errors(
                "judging", lambda: self._assess_nodes(list(self._records_by_node.values()), self._settings)
            )
            self._next_full_assessment = Deadline(
                min(
                    MAX_ASSESSMENT_IDLE_SECONDS,
                    max(
                        CYCLE_INTERVAL_SECONDS, ASSESSMENT_IDLE_TO_CPU_RATIO * (time.thread_time() - start_cpu_seconds)
                    ),
                )
            )
        elif can_assess_health and (crashed_or_recovering_names := nodes_with_process_exits | self._recovering_names):
            names_to_assess = (
                {*crashed_or_recovering_names, head.name}
                if (head := self._get_head_record())
                else crashed_or_recovering_names
            )
            records = [record for name in names_to_assess if (record := self._records_by_node.get(name))]
            self._run_step_catching_errors("judging", lambda: self._assess_nodes(records, self._settings))
        self._components.set_head_id(self._get_head_id_if_healthy() if can_assess_health else "")
        if self._has_unpublished_changes:
            self._run_step_catching_errors("publishing", self._publish_states)

    def _run_step_catching_errors(self, step_name: str, run_step: Callable[[], None]) -> bool:
        """Run one step of the supervisor loop, and return whether it succeeded.

        All exceptions are caught, because the supervisor must keep running. Each error is reported once, and the next
        cycle retries the step.
        """
        try:
            run_step()
        except Exception as error:  # noqa: BLE001 - see above
            self._report_error(step_name, f"{type(error).__name__}: {error}", error)
            return False
        self._errors_by_step.pop(step_name, None)
        return True

    def _report_error(self, step_name: str, problem: str, error: Exception | None = None) -> None:
        if self._errors_by_step.get(step_name) != problem:
            self._errors_by_step[step_name] = problem
            self._journal.record("supervisor error", part=step_name, error=problem)
            log.warning("%s failed and is retried: %s", step_name, problem, exc_info=error)

    def _detect_suspension(self) -> None:
        """Check whether this process was suspended, for example by SIGSTOP or laptop sleep.

        If so, all heartbeat timers are reset, so that the missed heartbeats do not count as node failures.
        """
        previous_check_time, self._last_awake_time = self._last_awake_time, time.clock_gettime(time.CLOCK_BOOTTIME)
        seconds_since_last_check = self._last_awake_time - previous_check_time
        if seconds_since_last_check <= max(MIN_DETECTED_SUSPEND_SECONDS, self._settings.suspect_after / 2):
            return
        self._journal.record("paused", seconds=round(seconds_since_last_check, 3))
        self._last_awake_time = time.clock_gettime(time.CLOCK_BOOTTIME)  # a slow journal write is not another pause
        for record in self._records_by_node.values():
            record.discard_heartbeat(time.monotonic() + RESUME_GRACE_SECONDS)

    def _sync_watchers(self) -> None:
        """Start a `NodeWatcher` for each node that should be running, and stop the watchers of all other nodes.

        Nothing changes if the configuration is invalid.
        """
        if self._missing_config_deadline:
            return
        try:
            config = self._context.config.load()
        except ConfigError as error:
            if str(error) != self._config_error:
                self._config_error = str(error)
                self._journal.record("configuration refused", error=self._config_error)
            return
        self._config_error = ""
        if self._settings.enabled and not config.recovery.enabled and not self._components.is_service:
            self.stop("recovery.enabled was set to false")
            return
        self._settings = config.recovery
        if not self._was_operator_active and (
            reason := self._components.apply_settings_and_check_exit(config.recovery)
        ):
            self.stop(reason)
        if config is not self._config:
            self._config, self._configured_nodes = config, (get_head_node(config), *get_worker_nodes(config))
            self._hang_limits = HangLimits.for_config(config)
        last_start_by_node = self._context.membership.read_last_starts()
        supervised_nodes = {node.name: node for node in self._configured_nodes if node.name in last_start_by_node}
        removed_names = set(self._watchers) - set(supervised_nodes)
        for name in removed_names:
            self._watchers.pop(name).stop()
            del self._records_by_node[name]
            self._recovering_names.discard(name)
            intent = self._context.coordinator.intent
            # A node that only left the file still has the entry of its start.
            stop_time_ms = intent.get_node_entry(name)[0] if intent.is_marked_stopped(name) else 0
            self._journal.record("let go", node=name, stopped_at=stop_time_ms / 1000)
        if removed_names:
            self._has_unpublished_changes = True
        manually_started_names = {
            name
            for name, start_record in last_start_by_node.items()
            if start_record != self._last_start_by_node.get(name) and start_record.pid != os.getpid()
        }
        self._health_checks.set_nodes(supervised_nodes.values(), manually_started_names)
        for node in supervised_nodes.values():
            self._run_step_catching_errors(
                f"watching {node.name}", partial(self._ensure_watcher_running, node, manually_started_names)
            )
        self._last_start_by_node = last_start_by_node

    def _ensure_watcher_running(self, node: RayNode, manually_started_names: Collection[str]) -> None:
        """Ensure that the node has a running watcher with the current settings.

        ``manually_started_names`` lists the nodes that an operator has just started. Their repair history is cleared.
        """
        watcher = self._watchers.get(node.name)
        if watcher is None:
            self._start_watcher(NodeRecord(node.name, node.role, time.monotonic()), node)
        elif not watcher.matches_settings(node, self._settings.heartbeat_interval):
            self._restart_watcher(node, "its configuration changed")
        elif not watcher.is_alive():
            self._restart_watcher(node, "its watch had ended")
        record = self._records_by_node[node.name]
        if record.watch_error:
            self._report_error(f"the watch of {node.name}", record.watch_error)
            record.watch_error = ""
        # A worker's repairs fail while its head is stopped, so forget them once the head is started again.
        if watcher and (
            node.name in manually_started_names
            or (record.attempts and self._configured_nodes[0].name in manually_started_names)
        ):
            self._reset_repair_history(record)

    def _start_watcher(self, record: NodeRecord, node: RayNode) -> None:
        on_event = partial(self._event_queue.put, record)
        self._records_by_node[node.name] = record
        interval = self._settings.heartbeat_interval
        self._watchers[node.name] = NodeWatcher(node, self._nodes, interval, on_event, len(self._configured_nodes))
        self._watchers[node.name].start()

    def _restart_watcher(self, node: RayNode, reason: str) -> None:
        """Stop the node's watcher, and start a new one.

        Events from the old watcher are dropped, because the node's name may now refer to a different machine.
        """
        self._watchers[node.name].stop(node)
        self._journal.record("watched anew", node=node.name, reason=reason)
        record = replace(self._records_by_node[node.name], role=node.role)
        record.discard_heartbeat(time.monotonic())
        self._start_watcher(record, node)

    def _reset_repair_history(self, record: NodeRecord) -> None:
        """Clear a node's repair history after an operator has restarted the node or the head."""
        record.reset_repair_history(time.monotonic())
        if record.state is Health.QUARANTINED:
            self._set_state(record, Health.SUSPECT, "an operator started it or its head again")
        self._has_unpublished_changes = True

    def _is_operator_command_running(self) -> bool:
        """Return whether an operator's command is running.

        Such a command may stop Ray processes on purpose, so their exits do not count as failures.
        """
        holder = self._context.operations.current()
        return (holder is not None and holder["pid"] != os.getpid()) or self._components.other_operator_is_active()

    def _assess_nodes(self, records: list[NodeRecord], settings: RecoveryConfig) -> None:
        self._collect_finished_repairs(settings)
        self._detect_suspension()  # a suspension is most likely during the wait for events
        names_under_repair = {name for names, _ in self._running_repairs for name in names}
        now = time.monotonic()
        head = self._get_head_record()
        ray_states = get_ray_node_states(head, now, settings)
        head_session = head.heartbeat.get("session", "") if head and head.heartbeat else ""
        is_gcs_suspended = bool(head and head.heartbeat and "gcs" in head.heartbeat.get("stopped", ()))
        is_head_down = self._is_head_down()
        due_repairs: dict[str, RepairAction] = {}

        def assess_node(record: NodeRecord) -> None:
            self._update_health_check_quarantine(record, now)
            if record.is_quarantined_by_check:
                return
            if is_head_down and settings.keep_workers and record.role == "worker":
                record.rejoin_deadline = now + REJOIN_TIMEOUT_SECONDS
            verdict = assess_health(record, ray_states, now, settings, self._hang_limits, head_session)
            if self._is_waiting_for_head(record, verdict, settings):
                verdict = HealthVerdict(Health.RECOVERING, "it restarts with its head")
            self._update_node_health(record, verdict, now, settings)
            record_cause_from_verdict(self._journal, record, verdict)
            self._check_disks_and_parts(record, verdict, now, settings, is_head_down=is_head_down)
            if verdict.repair is RepairAction.DASHBOARD:
                self._respawn_dashboard(record, now, settings)
            elif verdict.repair and record.state is not Health.QUARANTINED and now >= record.next_repair_time:
                due_repairs[record.name] = verdict.repair

        for record in sorted(records, key=lambda record: record.role != "head"):  # workers depend on the head's state
            if record.name in names_under_repair or record.is_awaiting_first_heartbeat(now, settings):
                continue
            if not self._run_step_catching_errors(f"judging {record.name}", partial(assess_node, record)):
                record.discard_heartbeat(now)  # so that the same events do not cause the error again
        for record in records:
            record_cause_from_node(self._journal, record)
        if not self._components.may_repair():
            return
        if self._config_error:
            return  # every repair reads the configuration, and would fail until that is corrected
        failed_head_name = next((name for name in due_repairs if self._records_by_node[name].role == "head"), None)
        if failed_head_name and self._running_repairs:
            self._repairer.interrupt()  # worker repairs cannot succeed without the head, and would delay its repair
        elif failed_head_name:
            self._begin_repair(
                {failed_head_name: due_repairs[failed_head_name]}, settings
            )  # a head repair also restarts the workers
        elif due_repairs and not self._is_head_down() and not is_gcs_suspended:  # a worker could not join it
            self._begin_repair(due_repairs, settings)

    def _check_disks_and_parts(
        self, record: NodeRecord, verdict: HealthVerdict, now: float, settings: RecoveryConfig, *, is_head_down: bool
    ) -> None:
        if not self._components.is_leader():  # each event would be reported twice
            return
        self._has_unpublished_changes |= check_disks(self._journal, record)
        send_request = self._watchers[record.name].queue_request if self._components.may_repair() else None
        self._has_unpublished_changes |= check_parts(
            self._journal, record, verdict, now, settings, send_request, is_head_down=is_head_down
        )

    def _update_health_check_quarantine(self, record: NodeRecord, now: float) -> None:
        """Quarantine a worker that fails its health check, and lift the quarantine once the worker is healthy."""
        failure_message, is_unhealthy = (
            self._health_checks.get_failure_message(record.name),
            self._health_checks.is_unhealthy(record.name),
        )
        self._has_unpublished_changes |= failure_message != record.health_check_error
        was_unhealthy, record.is_quarantined_by_check, record.health_check_error = (
            record.is_quarantined_by_check,
            is_unhealthy,
            failure_message,
        )
        if is_unhealthy:
            if not was_unhealthy:
                self._journal.record("quarantined", node=record.name, reason=failure_message)
            self._set_state(record, Health.QUARANTINED, failure_message)
        elif was_unhealthy:
            record.reset_repair_history(now)
            self._set_state(record, Health.RECOVERING, "its quarantine has ended")

    def _is_waiting_for_head(self, record: NodeRecord, verdict: HealthVerdict, settings: RecoveryConfig) -> bool:
        """Return whether a worker is unhealthy only because the head is down.

        Such a worker still sends heartbeats. Its failure belongs to the head's incident, and is not reported
        separately.
        """
        if (
            record.role == "head"
            or verdict.state is Health.RUNNING
            or record.state in (Health.LOST, Health.QUARANTINED)
        ):
            return False
        head = self._get_head_record()
        is_responsive = time.monotonic() - record.last_heartbeat_time <= settings.suspect_after
        needs_restart = bool(verdict.repair) or not settings.keep_workers
        return is_responsive and needs_restart and head is not None and head.state in (Health.LOST, Health.RECOVERING)

    def _is_head_down(self) -> bool:
        """Return whether the head is known to be down. Workers cannot be repaired until it is back."""
        head = self._get_head_record()
        return head is not None and head.state in (Health.LOST, Health.RECOVERING, Health.QUARANTINED)

    def _get_head_id_if_healthy(self) -> str:
        """Return the head's Ray node id, or an empty string if the head is not running or any repair is in progress."""
        head = None if self._running_repairs else self._get_head_record()
        return head.heartbeat.get("node_id", "") if head and head.heartbeat and head.state is Health.RUNNING else ""

    def _get_head_record(self) -> NodeRecord | None:
        """Return the head's record, or None if the head is not monitored.

        The linear search is fast, because the head is nearly always the first record.
        """
        return next((record for record in self._records_by_node.values() if record.role == "head"), None)

    def _update_node_health(
        self, record: NodeRecord, verdict: HealthVerdict, now: float, settings: RecoveryConfig
    ) -> None:
        """Update a node's record with its assessed health, and write any change of state to the journal."""
        if verdict.state is Health.RUNNING:
            record.unhealthy_since, record.is_stalled = None, False
            record.running_since = record.running_since or now
            if now - record.running_since >= settings.stable_after:
                self._has_unpublished_changes |= bool(record.repair_history)
                record.attempts, record.dashboard_restart_count, record.repair_history = 0, 0, []
                if record.is_flapping:
                    self._journal.record("stable", node=record.name)
                record.swings = None
        else:
            if verdict.state is Health.RECOVERING:  # it restarts with its head
                record.swings = None
            elif record.state is Health.RUNNING:
                record.swings = 0 if record.swings is None else record.swings + 1
            record.running_since = None
            record.unhealthy_since = record.unhealthy_since or now
            if record.state is Health.QUARANTINED:
                return
        is_new_stall = verdict.is_stalled and not record.is_stalled
        record.is_stalled |= is_new_stall
        self._set_state(record, verdict.state, verdict.reason, is_new_stall=is_new_stall)
        if is_new_stall:
            record_cause_of_stall(self._journal, record, verdict)

    def _set_state(self, record: NodeRecord, state: Health, reason: str = "", *, is_new_stall: bool = False) -> None:
        has_changed, record.state, record.reason = record.state is not state, state, reason
        if has_changed or is_new_stall:
            self._recovering_names.discard(record.name)
            flapping = {"swings": record.swings} if record.is_flapping else {}
            stall = {"stalled": True} if is_new_stall else {}
            self._journal.record("observed", node=record.name, state=state.value, reason=reason, **flapping, **stall)
            self._has_unpublished_changes = True

    def _publish_states(self) -> None:
        assessed_records = [record for record in self._records_by_node.values() if record.state]
        states: StatesByNode = {record.name: record.operator_view for record in assessed_records}
        self._components.publish_states(
            states,
            assessed_records,
            has_all_workers=all(record.state in SETTLED_HEALTH_STATES for record in self._records_by_node.values()),
        )
        self._publish(states)
        self._has_unpublished_changes = False  # cleared last, so that a failed write is retried

    def _begin_repair(self, due_repairs: dict[str, RepairAction], settings: RecoveryConfig) -> None:
        for name, repair in list(due_repairs.items()):
            record = self._records_by_node[name]
            if record.attempts >= settings.attempts:
                del due_repairs[name]
                self._journal.record("quarantined", node=name, tried=record.repair_history)
                repair_summary = "; ".join(record.repair_history)
                self._set_state(
                    record, Health.QUARANTINED, f"{record.attempts} repairs did not help ({repair_summary})"
                )
                continue
            record.attempts += 1
            record.swings = None
            self._journal.record("decided", node=name, action=repair.value, reason=record.reason)
        if not due_repairs:
            return
        for name in due_repairs:
            self._set_state(self._records_by_node[name], Health.RECOVERING, "being repaired")
        self._recovering_names.update(due_repairs)
        self._running_repairs.append((due_repairs, self._executor.submit(self._check_and_repair_nodes, due_repairs)))

    def _check_and_repair_nodes(self, due_repairs: dict[str, RepairAction]) -> RepairOutcome:
        self._health_checks.check_workers_before_repair(due_repairs)
        return self._repairer.repair(due_repairs, self._health_checks.get_unhealthy_names())

    def _respawn_dashboard(self, record: NodeRecord, now: float, settings: RecoveryConfig) -> None:
        """Restart the dashboard, up to the configured number of attempts.

        Once the attempts are used up, the failure is only reported, because the head works without a dashboard.
        """
        if (
            now < record.next_dashboard_restart_time
            or record.dashboard_restart_count > settings.attempts
            or not self._components.may_repair()
        ):
            return
        record.dashboard_restart_count += 1
        record.swings = None
        if record.dashboard_restart_count > settings.attempts:
            self._journal.record(
                "given up", node=record.name, action=RepairAction.DASHBOARD.value, reason=record.reason
            )
            return
        record.next_dashboard_restart_time = now + compute_backoff_seconds(record.dashboard_restart_count, settings)
        self._journal.record("decided", node=record.name, action=RepairAction.DASHBOARD.value, reason=record.reason)
        self._watchers[record.name].queue_request("respawn dashboard")
        self._journal.record("repairing", node=record.name, action=RepairAction.DASHBOARD.value)

    def _collect_finished_repairs(self, settings: RecoveryConfig) -> None:
        for repair_by_node, repair_future in [entry for entry in self._running_repairs if entry[1].done()]:
            self._running_repairs.remove((repair_by_node, repair_future))
            error = repair_future.exception()
            if error:
                problem = f"{type(error).__name__}: {error}"
                self._journal.record("supervisor error", part=f"repairing {', '.join(repair_by_node)}", error=problem)
            self._apply_repair_outcome(
                repair_by_node,
                RepairOutcome(dict.fromkeys(repair_by_node, problem)) if error else repair_future.result(),
                settings,
            )

    def _apply_repair_outcome(
        self, repair_by_node: dict[str, RepairAction], outcome: RepairOutcome, settings: RecoveryConfig
    ) -> None:
        now = time.monotonic()
        if outcome.is_deferred:
            self._components.on_repair_deferred()
        for name in (
            outcome.message_by_node.keys() & self._records_by_node.keys()
        ) - repair_by_node.keys():  # restarted with their head
            self._records_by_node[name].discard_heartbeat(now)
        for name, action in repair_by_node.items():
            record = self._records_by_node.get(name)
            if record is None:
                continue
            if outcome.is_deferred:
                record.attempts = max(0, record.attempts - 1)  # an operator's start may have reset the count
                record.next_repair_time = now + settings.backoff
            else:
                result_message = outcome.message_by_node.get(name, "not wanted any more")
                record.repair_history.append(f"{action.value}: {result_message.splitlines()[0]}")
                record.next_repair_time = now + compute_backoff_seconds(record.attempts, settings)
                if name in outcome.blocked_names:  # it brings no quarantine nearer, but the pauses still grow
                    record.next_repair_time = now + compute_backoff_seconds(len(record.repair_history), settings)
                    record.attempts -= bool(record.attempts)
                    del record.repair_history[: -max(MAX_BACKOFF_DOUBLINGS, settings.attempts)]
            record.discard_heartbeat(now)
