"""The supervisor's background tasks. If a cluster has several supervisors, only the leader runs the tasks.

The tasks restore jobs and applications, retry failed jobs, drain unhealthy workers and stop replaced heads.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from functools import partial

from sage_cluster.context import ClusterContext
from sage_cluster.coordination.intent import WORK_DIGEST_KEY
from sage_cluster.errors import ClusterBusyError, ConfigError, SageError
from sage_cluster.nodes.spec import get_head_node
from sage_cluster.operation import Kind, get_operation_kind
from sage_cluster.parallel import run_on_nodes
from sage_cluster.steps.declared_work import DeclaredWork
from sage_cluster.steps.former_heads import FormerHeadTracker
from sage_cluster.steps.worker_steps import WorkerSteps
from sage_cluster.supervision.applications import ApplicationMonitor
from sage_cluster.supervision.health_checks import HealthCheckRunner
from sage_cluster.supervision.job_retries import JobRetrier
from sage_cluster.supervision.leadership import Leadership
from sage_cluster.supervision.repair import Repairer

TASK_INTERVAL_SECONDS = 1.0
log = logging.getLogger(__name__)


class MaintenanceTasks:
    """Runs the supervisor's background tasks, each in its own thread.

    A task holds the cluster's lock while it makes changes. A failed task is retried with backoff until it succeeds.
    """

    def __init__(
        self, repairer: Repairer, leadership: Leadership, checks: HealthCheckRunner, may_repair: Callable[[], bool]
    ) -> None:
        self._context: ClusterContext = repairer.context
        self._repairer = repairer
        self._leadership = leadership
        self._health_checks = checks
        self._may_repair = may_repair
        self._coordinator = self._context.coordinator
        self._job_retrier = JobRetrier(repairer)
        self._application_monitor = ApplicationMonitor(self._context)
        self.has_all_workers = False
        """False while a missing worker may still be repaired."""
        self._head_id = self._restored_head_id = ""
        self._head_changed = threading.Event()
        self._stop_event = threading.Event()

    def start(self) -> None:
        for name, task, wake_event in (
            ("work", self._restore_workloads_or_retry_jobs, self._head_changed),
            ("applications", self._watch_applications, self._stop_event),
            ("health checks", self._drain_unhealthy_workers, self._stop_event),
            ("heads", self._stop_leftover_heads, self._stop_event),
        ):
            threading.Thread(
                target=self._run_task_loop, args=(name, task, wake_event), name=f"task-{name}", daemon=True
            ).start()

    def stop(self) -> None:
        self._stop_event.set()
        self._head_changed.set()

    def set_head_id(self, node_id: str) -> None:
        """Record the head's Ray node id. After the id changes, jobs and applications are restored on the new head.

        Pass an empty string while the head is down or a repair is under way.
        """
        if node_id != self._head_id:
            self._head_id = node_id
            self._head_changed.set()

    def _run_task_loop(self, name: str, task: Callable[[], None], wake_event: threading.Event) -> None:
        delay_seconds, last_error = TASK_INTERVAL_SECONDS, ""
        while not self._stop_event.is_set():
            initial_interruption_count = self._repairer.interruption_count
            try:
                if self._may_repair():
                    task()
                delay_seconds, last_error = TASK_INTERVAL_SECONDS, ""
            except ClusterBusyError:
                delay_seconds = 2 * TASK_INTERVAL_SECONDS  # let a waiting operator take the lock
            except Exception as error:
                delay_seconds = min(2 * delay_seconds, 60 * TASK_INTERVAL_SECONDS)
                was_interrupted = (
                    self._stop_event.is_set() or self._repairer.interruption_count != initial_interruption_count
                )
                if str(error) != last_error and not was_interrupted:
                    last_error = str(error)
                    self._context.journal.record("repair failed", node=name, action="restore", error=last_error)
                    log.warning("%s: %s", name, error, exc_info=not isinstance(error, SageError))
            if wake_event.wait(delay_seconds) and wake_event is self._head_changed:
                wake_event.clear()

    def _restore_workloads_or_retry_jobs(self) -> None:
        head_id = self._head_id
        if head_id and head_id != self._restored_head_id and self._coordinator.intent.value(WORK_DIGEST_KEY):
            with self._repairer.hold_cluster_lock("work"):
                should_head_run = self._context.config.load().head.host in self._context.membership.read_wanted_nodes()
                if (
                    should_head_run
                    and self._coordinator.intent.value(WORK_DIGEST_KEY)
                    and (restored_workloads := DeclaredWork(self._context).restore_workloads())
                ):
                    self._context.journal.record(
                        "work restored", work=[f"{status.kind} {status.name}" for status in restored_workloads]
                    )
            self._restored_head_id = head_id
        elif head_id and self._coordinator.intent.value(WORK_DIGEST_KEY):
            self._job_retrier.poll_or_submit_retries(has_all_workers=self.has_all_workers)

    def _watch_applications(self) -> None:
        holder = self._context.operations.current()
        if self._leadership.other_operator_is_active or (holder and get_operation_kind(holder) is not Kind.REPAIR):
            self._application_monitor.forget_pending()
        elif self._head_id and self._coordinator.intent.value(WORK_DIGEST_KEY):
            self._application_monitor.poll()

    def _drain_unhealthy_workers(self) -> None:
        try:
            unhealthy_workers = self._health_checks.run_due_checks()
        except ConfigError:
            return  # the supervisor has already reported the error
        if not unhealthy_workers:
            return
        with self._repairer.hold_cluster_lock(", ".join(node.name for node in unhealthy_workers)):
            names_to_drain = self._health_checks.get_unhealthy_names() & self._context.membership.read_wanted_nodes()
            drain_worker = partial(WorkerSteps(self._context).remove, is_configured=True)
            unhealthy_workers = [node for node in unhealthy_workers if node.name in names_to_drain]
            for result in run_on_nodes(
                self._context, unhealthy_workers, drain_worker, running_phase="draining", success_phase="stopped"
            ):
                if result.success:
                    self._context.journal.record("drained", node=result.name)
                else:  # draining is retried after the next check
                    self._context.journal.record("drain failed", node=result.name, error=result.error)

    def _stop_leftover_heads(self) -> None:
        if self._leadership.head_missed_stop_command:
            with self._repairer.hold_cluster_lock("stop"):
                self._finish_missed_head_stop()
            self._leadership.refresh_lease()
        former_head_tracker = FormerHeadTracker(self._context)
        for head in former_head_tracker.list_heads_to_stop():
            if former_head_tracker.is_reachable(head):
                with self._repairer.hold_cluster_lock(head.name):
                    former_head_tracker.stop_head(head)

    def _finish_missed_head_stop(self) -> None:
        config = self._context.config.load()
        if self._coordinator.intent.is_marked_stopped(config.head.host):
            self._context.nodes.stop(get_head_node(config), grace_seconds=config.cluster.stop_timeout)
            self._context.journal.record("stop completed", node=config.head.host)
