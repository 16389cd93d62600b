"""Runs workloads on the cluster during faults."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Protocol

from robot.api import logger

from sage_apps.dependencies.servers import (
    make_no_dependency_traffic_error,
    make_traffic_detector,
)
from sage_apps.judge import history
from sage_apps.judge.judge import WorkloadEvaluation, evaluate_history
from sage_apps.judge.promise import Promise
from sage_apps.judge.promise_results import format_promise_lines
from sage_apps.judge.writes import describe_unchecked_duplicates
from sage_apps.session import ApplicationSession
from sage_apps.workloads.running import RunningWorkloads
from sage_apps.workloads.starvation import reclassify_starved_workload
from sage_cli.waiting import Deadline, poll, wait_while
from sage_cluster import NodeState
from sage_harness.blame import reclassify_if_lab_failed
from sage_harness.gaps import GapError
from sage_harness.labs.wheels import download_wheels
from sage_harness.not_checked import record_not_checked
from sage_harness.ray_processes import has_run_task_or_actor
from sage_harness.steps.drivers import get_driver_environ, get_driver_python_path, get_gcs_address
from sage_harness.steps.faults import inject_and_heal, restore_lost_nodes
from sage_harness.steps.health import (
    HEALTHY_CLUSTER_TIMEOUT,
    await_all_nodes_in_state,
    await_all_reported_running,
    await_healthy,
)
from sage_harness.steps.moments import TriggerWaiter
from sage_harness.vocabulary.faults import NO_FAULT, ROLLING_RESTART
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.workload import Workload
from sage_harness.waiting import POLL_SECONDS, scale_seconds
from sage_lab.errors import NodeStateError
from sage_lab.faults.events import EVENT_LOG_FILE_NAME
from sage_lab.providers import Machine
from sage_results.recording.events import Event
from sage_results.report.log import render_links, render_workload_table

WARM_UP_SECONDS = 2.0
"""How long a workload runs before the fault, to measure its normal rate."""
WORKLOAD_ACTIVITY_TIMEOUT_SECONDS = 10.0
"""How long to wait for the workload to run on a target node before a fault is injected there."""


class RequestSource(Protocol):
    """A running workload or traffic generator that sends requests until it is stopped."""

    def stop(self) -> list[Event]:
        """Stop sending requests, and return the events that were logged for them."""


class WorkloadRunner:
    """Runs one workload at a time, and checks its results."""

    def __init__(self, session: ApplicationSession, is_node_in_use: Callable[[Machine], bool] | None = None) -> None:
        """``is_node_in_use`` decides whether a fault on a node hits the work. By default, any earlier task counts."""
        self._session, self._context = session, session.context
        self._is_node_in_use = is_node_in_use or (
            lambda node: has_run_task_or_actor(node, self._context.ray_directory(node.name))
        )
        self._trigger_waiter = TriggerWaiter(self._context)
        self._request_source: RequestSource | None = None
        self._start_time = 0.0
        self._extra_events: list[Event] = []

    def start_workload(self, workload: Workload) -> None:
        """Start a workload. Raises AssertionError if another workload is already running."""
        self.start_request_source(lambda: self._launch_workload(workload))

    def start_request_source(self, source_factory: Callable[[], RequestSource]) -> None:
        """Start a request source by calling ``source_factory``, and track it as the running workload.

        Raises AssertionError if another workload is already running.
        """
        if self._request_source is not None:
            raise AssertionError(
                "another workload is already running; "
                "end it with 'Workload Should Keep Its Promises' or 'Stop Workload'"
            )
        self._request_source = source_factory()
        self._start_time = time.monotonic()
        self._extra_events = []
        self._context.fault_observers.append(self._await_activity_on_nodes)

    def _await_activity_on_nodes(self, nodes: Sequence[str]) -> None:
        """Wait until one of ``nodes`` has run a task or an actor, and record which one did.

        Call this before injecting a fault, because a fault on idle nodes would test nothing.
        """
        context = self._context
        deadline = Deadline(scale_seconds(WORKLOAD_ACTIVITY_TIMEOUT_SECONDS))

        def targets_are_idle() -> bool:
            for name in nodes:
                with suppress(NodeStateError):  # an earlier fault has powered the node off or frozen it
                    if self._is_node_in_use(context.lab.node(name)):
                        self.record_event(Event(time.monotonic(), history.NODE_ACTIVITY_EVENT, name, {}))
                        return False
            return True

        # Do not wait for the head, which runs the workload's driver, or for a dependency's node, which runs no Ray.
        if {"head", *(server.node.name for server in self._session.dependencies.values())}.isdisjoint(nodes):
            wait_while(targets_are_idle, deadline, interval_seconds=scale_seconds(POLL_SECONDS))

    def _launch_workload(self, workload: Workload) -> RequestSource:
        context = self._context
        python_path, gcs_address, environ = (
            get_driver_python_path(context),
            get_gcs_address(context),
            get_driver_environ(context),
        )
        wheels = [wheel for workload_script in workload.programs for wheel in self._fetch_wheels(workload_script)]
        return RunningWorkloads(
            context.lab,
            workload.programs,
            python_path,
            gcs_address,
            environ,
            wheels,
            partial(restore_lost_nodes, context),
        )

    def record_event(self, event: Event) -> None:
        """Add an event to the history of the running workload."""
        self._extra_events.append(event)

    def stop_without_checking(self) -> None:
        """Stop the running workload, if any, without checking its results."""
        if self._request_source is not None:
            self._stop_request_source()

    def _stop_request_source(self) -> list[Event]:
        if self._request_source is None:
            raise AssertionError("no workload is running; call 'Start Workload' first")
        request_source, self._request_source = self._request_source, None
        self._context.fault_observers.remove(self._await_activity_on_nodes)
        return request_source.stop()

    def run_under_faults(
        self,
        workload: Workload | Callable[[], RequestSource],
        promises: Sequence[Promise],
        inject_faults: Callable[[], None],
        await_recovery: Callable[[], None] = lambda: None,
        on_requests_finished: Callable[[], None] = lambda: None,
    ) -> WorkloadEvaluation:
        """Run a workload while faults are injected. Check its responses, and return the result of the checks.

        ``inject_faults`` is called after a warm-up, and the workload continues until the cluster has recovered.
        ``on_requests_finished`` is called once the last request has finished.
        """
        is_supervised, has_lost_nodes = self._context.is_supervised, False
        if is_supervised:
            await_all_reported_running(self._context)
        self.start_request_source(
            partial(self._launch_workload, workload) if isinstance(workload, Workload) else workload
        )
        try:
            time.sleep(scale_seconds(WARM_UP_SECONDS))
            self.record_event(Event(time.monotonic(), history.WARM_UP_ENDED_EVENT, "", {}))
            inject_faults()
            has_lost_nodes = any(self._context.lasting_faults)
            if is_supervised and not has_lost_nodes:
                await_all_nodes_in_state(self._context, NodeState.RUNNING, HEALTHY_CLUSTER_TIMEOUT)
                await_healthy(self._context)
            await_recovery()
            self._extra_events += self._stop_request_source()
            on_requests_finished()
        finally:
            restore_lost_nodes(self._context)
            evaluation = self.stop_and_evaluate(promises) if self._request_source else self._evaluate_history(promises)
            if not is_supervised:
                self._context.cluster.start_cluster()
        if is_supervised and has_lost_nodes:
            await_healthy(self._context)
        return evaluation

    def inject_scenario_faults(
        self, row: ScenarioRow, *extra_robot_arguments: object, run_during_fault: Callable[[], object] = lambda: None
    ) -> None:
        """Run one row of a table-driven test: wait for the row's trigger, inject its faults, and heal them.

        The row is saved in the workload's history so that the run can be reproduced. The saved row names the nodes that
        were actually chosen and the delay that was actually waited. ``extra_robot_arguments``, such as the workload's
        name, are saved with it.
        """
        row = row.aim_at_actor()
        with self._trigger_waiter.wait_for_trigger(row.concurrent_operation, row.trigger) as elapsed_seconds:
            target = row.target.resolved(self._context.machines)
            trigger = (
                Moment.from_delay(elapsed_seconds)
                if row.concurrent_operation or row.trigger != Moment()
                else row.trigger
            )
            self.record_event(
                history.make_replay_event(
                    time.monotonic(), replace(row, target=target, trigger=trigger).format_cells(*extra_robot_arguments)
                )
            )
            if row.faults != NO_FAULT:
                self._await_dependency_traffic(row)
            injected_faults = inject_and_heal(
                self._context, row.faults, target, row.fault_duration, row.options, run_during_fault
            )
        self._extra_events += [
            history.fault_to_event(fault) for fault in injected_faults if fault.kind == ROLLING_RESTART
        ]

    def _await_dependency_traffic(self, row: ScenarioRow) -> None:
        for _, target in row.faults.pair_with_targets(row.target):
            dependency_servers = self._session.dependencies.find_targeted(target)
            if dependency_servers and not poll(
                make_traffic_detector(dependency_servers),
                Deadline(scale_seconds(WORKLOAD_ACTIVITY_TIMEOUT_SECONDS)),
                interval_seconds=scale_seconds(POLL_SECONDS),
            ):
                raise make_no_dependency_traffic_error(dependency_servers[0])
            self._extra_events += [
                Event(time.monotonic(), history.NODE_ACTIVITY_EVENT, server.node.name, {})
                for server in dependency_servers
            ]

    def _fetch_wheels(self, workload_script: Path) -> list[Path]:
        """Download the wheels listed in a workload's requirements file.

        The test is skipped if the file lists no package for the current Python version.
        """
        requirements_path = workload_script.with_suffix(".txt")
        if not requirements_path.exists():
            return []
        directory = self._context.get_results_directory().absolute() / "wheels-of-work" / workload_script.stem
        lines = requirements_path.read_text(encoding="utf-8").splitlines()
        wheels = download_wheels(directory, "--no-deps", *(line for line in lines if line and not line.startswith("#")))
        if not wheels:
            raise GapError(
                f"{requirements_path.name} names no package for this Python",
                "python",
                fix="use a Python that the file names",
            )
        return wheels

    def stop_and_check_promises(self, promises: Sequence[Promise]) -> None:
        """Stop the workload, and check its results against ``promises``, such as "lose nothing".

        Raises AssertionError if a check fails. Raises InfraError instead if a time limit was exceeded because the lab
        was starved of CPU.
        """
        evaluation = self.stop_and_evaluate(promises)
        try:
            self.raise_unless_passed(evaluation)
        except AssertionError as error:
            reclassified_error = reclassify_if_lab_failed(error, self._context, self._start_time)
            raise reclassified_error from None

    def raise_unless_passed(self, evaluation: WorkloadEvaluation, *advice: str) -> None:
        """Raise an error if the workload failed a check or the run was inconclusive.

        Raises InfraError if the only failures are answers that came late because this machine was short of CPU.
        """
        try:
            evaluation.raise_unless_passed(*advice)
        except AssertionError as error:
            reclassified_error = reclassify_starved_workload(error, evaluation, self._context.stall_monitor)
            raise reclassified_error from None
        if reason := describe_unchecked_duplicates(evaluation.history):
            record_not_checked(reason)
        if not evaluation.history.http_workload_names:  # a service's summary names them
            for text in evaluation.unchecked:
                record_not_checked(f"{text}, because the workload recorded nothing about it")

    def stop_and_evaluate(self, promises: Sequence[Promise]) -> WorkloadEvaluation:
        """Stop the workload, save its request history, and return the result of checking that history.

        Raises AssertionError if no workload is running.
        """
        self._extra_events += self._stop_request_source()
        return self._evaluate_history(promises)

    def _evaluate_history(self, promises: Sequence[Promise]) -> WorkloadEvaluation:
        events = [Event(self._context.timeline.test_start_time, history.TEST_BEGAN_EVENT, "", {})]
        faults = self._context.timeline.get_recording(
            self._start_time, fault_log_path=self._context.lab.directory / EVENT_LOG_FILE_NAME
        ).faults
        events += [history.fault_to_event(fault) for fault in faults if not fault.ineffective]
        directory = self._context.get_results_directory() / "work"
        history_path = directory / f"{len(list(directory.glob('*.jsonl'))) + 1:03d}.jsonl"
        history.write_history(
            history_path, [*events, *self._extra_events, history.make_promises_event(self._start_time, promises)]
        )
        evaluation = evaluate_history(history.read_history(history_path))
        logger.info(format_promise_lines(evaluation.results).strip())
        for stats in evaluation.workload_stats:
            self._context.timeline.record_workload_statistics(stats)
        logger.info(render_links("every request", {history_path.name: f"work/{history_path.name}"}), html=True)
        logger.info(render_workload_table(evaluation.workload_stats, self._context.timeline.test_start_time), html=True)
        return evaluation
