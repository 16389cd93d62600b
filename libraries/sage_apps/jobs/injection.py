"""Decide when to inject a fault into a running job: once its work has reached the target."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from robot.api import logger

from sage_apps.command_check import DURING_FAULT_LABEL, run_check_command
from sage_apps.jobs.runner import RunningJob
from sage_apps.session import ApplicationSession
from sage_apps.staging.staging import list_cluster_nodes
from sage_cli.waiting import Deadline, poll
from sage_harness.steps.faults import has_actor_to_hit, inject_and_heal
from sage_harness.steps.health import await_all_reported_running
from sage_harness.steps.moments import TriggerWaiter
from sage_harness.vocabulary.faults import NO_FAULT, get_traits
from sage_harness.vocabulary.moment import NO_DELAY
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import NoSuchNodeError, Target
from sage_harness.waiting import scale_seconds
from sage_results.recording import recording
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX

TARGET_POLL_INTERVAL_SECONDS = 0.2


@dataclass
class FaultInjection:
    """Specifies where and when to inject faults during one run of a job, and records what was injected.

    ``find_target`` returns None until the job has a task or actor running on the fault's target. It then returns that
    target. The faults are injected ``delay_seconds`` seconds after the target is found.
    """

    find_target: Callable[[RunningJob], Target | None]
    delay_seconds: float
    awaits_checkpoint: bool = False
    was_delayed: bool = False
    was_target_found: bool = False
    faults: list[recording.Fault] = field(default_factory=list)
    during_fault_check_error: str = ""
    repetitions: list[list[recording.Fault]] = field(default_factory=list)
    """The same faults, grouped by the repetition that injected them."""


def find_affected_nodes(session: ApplicationSession, targets: Sequence[str]) -> Sequence[str]:
    """Return the nodes that a fault on ``targets`` affects.

    A fault on the head or on a dependency server affects every node of the cluster.
    """
    head_and_dependency_nodes = {"head", *(server.node.name for server in session.dependencies.values())}
    if head_and_dependency_nodes.intersection(targets):
        return [node.name for node in list_cluster_nodes(session.context)]
    return targets


class JobFaultInjector:
    """Injects the faults of rows into the runs of one job. ``baseline_seconds`` is the job's time without faults."""

    def __init__(self, session: ApplicationSession, baseline_seconds: float, timeout_seconds: float) -> None:
        self._session, self._context = session, session.context
        self._baseline_seconds, self._timeout_seconds = baseline_seconds, timeout_seconds

    def inject_when_target_busy(self, row: ScenarioRow, injection: FaultInjection, job: RunningJob) -> None:
        """Inject the faults ``row.times`` times, or until the job ends. The nodes are repaired in between."""
        since = -math.inf
        while faults := self._inject_once(row, injection, job, since):
            since = time.monotonic()
            injection.faults += faults
            injection.repetitions.append(faults)
            targets = {node for fault in faults for node in fault.targets}
            job.activity_monitor.restart_dead_samplers(
                node.name for node in list_cluster_nodes(self._context) if node.name in targets
            )
            if len(injection.repetitions) == row.times:
                return
            if self._context.is_supervised:
                await_all_reported_running(self._context)
            row = replace(row, concurrent_operation="", trigger=NO_DELAY)

    def _inject_once(
        self, row: ScenarioRow, injection: FaultInjection, job: RunningJob, since: float
    ) -> list[recording.Fault]:
        """Wait until the job is running work on the target nodes, and then inject and heal the faults.

        By default, the job first runs on the target for its share of ``injection.delay_seconds``, and training saves a
        checkpoint after ``since``. If ``row`` has a trigger or a concurrent operation, the injection waits for
        ``row.trigger`` instead.
        """
        needs_checkpoint = injection.awaits_checkpoint and not row.is_moment_chosen

        def is_ready(target: Target) -> bool:
            if not needs_checkpoint and not injection.faults:
                return True
            parts = (part for _, part in row.faults.pair_with_targets(target))
            nodes = find_affected_nodes(
                self._session, [node for part in parts for node in part.nodes(self._context.machines)]
            )
            if needs_checkpoint and not job.has_checkpoint_for(nodes, since):
                return False
            return any(map(job.read_process_titles, nodes))  # the GCS may still list the victims of the last fault

        def run_check_during_fault() -> None:
            injection.during_fault_check_error = injection.during_fault_check_error or run_check_command(
                row.check_during_fault, self._session.dependencies.get_environ(), DURING_FAULT_LABEL
            )

        if injection.delay_seconds and not row.is_moment_chosen and self._await_busy_target(job, injection):
            injection.was_delayed = True
            poll(
                partial(job.driver.read_file, "status"),
                Deadline(injection.delay_seconds / row.times),
                interval_seconds=scale_seconds(2 * TARGET_POLL_INTERVAL_SECONDS),
            )
            injection.find_target(job)  # discards the dependency traffic that occurred during the delay
        with TriggerWaiter(self._context, self._session.logs).wait_for_trigger(
            row.concurrent_operation, row.trigger, extra_timeout_seconds=self._baseline_seconds
        ):
            if target := self._await_busy_target(job, injection, is_ready):
                fault_target_text = "" if row.faults == NO_FAULT else f", with the fault on {target}"
                logger.info(f"{KEYWORD_PROGRESS_PREFIX}running the job{fault_target_text}")
                return inject_and_heal(
                    self._context, row.faults, target, row.fault_duration, row.options, run_check_during_fault
                )
        return []

    def _await_busy_target(
        self, job: RunningJob, injection: FaultInjection, is_ready: Callable[[Target], bool] = lambda _: True
    ) -> Target | None:
        """Wait until the job is running work on a fault target, and return that target.

        Return None if the job ends or the timeout expires first.
        """

        def find_ready_target() -> Target | None:
            target = injection.find_target(job)
            injection.was_target_found |= bool(target)
            return target if target and is_ready(target) else None

        target = poll(
            lambda: find_ready_target() or bool(job.driver.read_file("status")),
            Deadline(self._timeout_seconds),
            interval_seconds=scale_seconds(TARGET_POLL_INTERVAL_SECONDS),
        )
        return target if isinstance(target, Target) else None

    def get_target_if_busy(
        self, row: ScenarioRow, has_dependency_traffic: Callable[[], bool], job: RunningJob
    ) -> Target | None:
        """Return ``row.target``, resolved to nodes, if the job is using it right now. Otherwise, return None."""
        nodes = self._context.machines
        try:
            target = row.target.resolved(nodes)
        except NoSuchNodeError:  # an actor that has not started yet
            return None
        affected_nodes_per_fault = [
            find_affected_nodes(self._session, part.nodes(nodes)) for _, part in row.faults.pair_with_targets(target)
        ]
        return (
            target
            if has_dependency_traffic()
            and self.has_actor_to_hit(row, target)
            and all(any(map(job.read_process_titles, part)) for part in affected_nodes_per_fault)
            else None
        )

    def has_actor_to_hit(self, row: ScenarioRow, target: Target) -> bool:
        return all(
            has_actor_to_hit(self._context, row.faults, node, row.actor)
            for name, part in row.faults.pair_with_targets(target)
            if get_traits(name).hits_one_actor
            for node in part.nodes(self._context.machines)
        )
