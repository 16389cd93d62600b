"""Runs a row of a table about the supervisor: injects its fault, and awaits the alarm and the recovery."""

from __future__ import annotations

import time
from contextlib import AbstractContextManager
from dataclasses import dataclass, replace
from datetime import timedelta

from robot.api import logger

from sage_cluster import NodeState
from sage_cluster.supervision.incidents import UNHEALTHY_STATES
from sage_harness.context import Context
from sage_harness.gaps import SUPERVISOR_GAP, GapError
from sage_harness.steps.causes import assert_causes_fit_faults
from sage_harness.steps.faults import (
    keep_injected,
    sleep_for_fault_duration,
)
from sage_harness.steps.health import (
    await_all_reported_running,
    await_healthy,
)
from sage_harness.steps.journal_events import list_events
from sage_harness.steps.moments import TriggerWaiter
from sage_harness.steps.operations import ensure_cluster_running
from sage_harness.vocabulary.faults import Faults
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.waiting import format_for_message, scale_seconds, wait_until
from sage_lab.faults import cluster_processes
from sage_results.recording.verdict import DeadlineError


@dataclass(frozen=True)
class Repair:
    node: str
    action: str

    def __str__(self) -> str:
        return f"{self.node}: {self.action}"


class FaultRowRunner:
    """Runs rows, with or without a supervisor. The keywords judge the repairs that it returns."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def wait_for_moment(self, row: ScenarioRow) -> AbstractContextManager[float]:
        return TriggerWaiter(self._context).wait_for_trigger(row.concurrent_operation, row.trigger)

    def inject_and_await_recovery(
        self,
        row: ScenarioRow,
        detection_timeout: timedelta,
        recovery_timeout: timedelta,
        expected_alarm_reason: str = "",
    ) -> list[Repair]:
        """Inject a fault, wait until it is detected, remove it, and wait until the cluster recovers.

        Return the supervisor's repair decisions. If there is no supervisor, detection is not checked, and each
        restarted node counts as a repair.
        """
        # The managers' timeouts are scaled by the same factor.
        kind, duration = row.faults, timedelta(seconds=scale_seconds(row.fault_duration))
        if not self._context.is_supervised:
            restarted = self.inject_without_supervisor(replace(row, fault_duration=duration), recovery_timeout)
            return [Repair(node, "start") for node in restarted]
        await_all_reported_running(self._context)
        with self.wait_for_moment(row), keep_injected(self._context, kind, row.target, duration, row.options) as faults:
            start_time, last_injection_time = (min(faults[index].injected_at.values()) for index in (0, -1))
            targets = list(dict.fromkeys(node for fault in faults for node in fault.targets))
            # The report times each fault on its own nodes, which may rightly raise no alarm if others have a fault too.
            self._context.timeline.record_fault_time_limits(
                faults[-1].id,
                scale_seconds(detection_timeout) if len(faults) == 1 else None,
                scale_seconds(recovery_timeout),
            )
            first_alarm_time = self._wait_for_first_alarm(
                kind, targets, (start_time, last_injection_time), detection_timeout, expected_alarm_reason
            )
            sleep_for_fault_duration(faults, duration)
        fault_end_time = time.monotonic() if duration else start_time
        await_healthy(self._context, recovery_timeout)
        self._check_incidents_reported(kind, start_time)
        diagnoses = list_events(self._context, "diagnosed", since=start_time)
        assert_causes_fit_faults([(fault.kind, fault.targets) for fault in faults], diagnoses)
        logger.info(
            f"'{kind}' on {', '.join(targets)}: noticed after {first_alarm_time - start_time:.2f} s, "
            f"everything ran {time.monotonic() - fault_end_time:.1f} s after {'its end' if duration else 'it'}"
        )
        return [
            Repair(event["node"], event["action"]) for event in list_events(self._context, "decided", since=start_time)
        ]

    def _check_incidents_reported(self, kind: Faults, start_time: float) -> None:
        """Check that the cluster status has a new incident for each node seen unhealthy since ``start_time``."""
        first_alarm_time_by_node: dict[str, str] = {}
        for event in list_events(self._context, "observed", since=start_time):
            if event["state"] in UNHEALTHY_STATES:
                first_alarm_time_by_node.setdefault(event["node"], event["time"])
        incidents = self._context.cluster.status_cluster().incidents
        nodes_without_incident = [
            name
            for name, alarm_time in first_alarm_time_by_node.items()
            if name not in incidents or (incidents[name].noticed < alarm_time and not incidents[name].swings)
        ]
        if nodes_without_incident:
            raise AssertionError(
                f"the status showed no incident of {format_for_message(nodes_without_incident)}, should show '{kind}'"
            )

    def inject_without_supervisor(self, row: ScenarioRow, recovery_timeout: timedelta) -> list[str]:
        """Inject and remove a fault, and wait until all nodes run. Return the nodes on which Ray was restarted."""
        ensure_cluster_running(self._context)  # damage from an earlier fault must not count against this one
        node_ids_before = {node.name: node.node_id for node in self._context.cluster.status_cluster().nodes}
        process_names_before = {name: self._list_process_names(name) for name in node_ids_before}
        kind, duration = row.faults, row.fault_duration
        with self.wait_for_moment(row), keep_injected(self._context, kind, row.target, duration, row.options) as faults:
            self._context.timeline.record_fault_time_limits(faults[-1].id, None, scale_seconds(recovery_timeout))
            sleep_for_fault_duration(faults, duration)
        self._context.omissions.record_missed_check(
            GapError("detection and alarms, because there is no supervisor", SUPERVISOR_GAP)
        )

        def poll_node_states() -> dict[str, str]:
            states_by_node = {}
            for node in self._context.cluster.status_cluster().nodes:
                is_running = node.state is NodeState.RUNNING
                can_trust_reported_state = not is_running or process_names_before[
                    node.name
                ] <= self._list_process_names(node.name)
                states_by_node[node.name] = (node.state if can_trust_reported_state else NodeState.INCOMPLETE).value
                self._context.timeline.record_node_state(node.name, states_by_node[node.name])
            return states_by_node

        wait_until(
            f"nobody repaired '{kind}' in time: the state of every node",
            poll_node_states,
            lambda observed_states: set(observed_states.values()) == {NodeState.RUNNING.value},
            recovery_timeout,
            "running everywhere",
        )
        return [
            node.name
            for node in self._context.cluster.status_cluster().nodes
            if node.node_id != node_ids_before.get(node.name)
        ]

    def _list_process_names(self, node: str) -> set[str]:
        """Return the names of the cluster's processes on a node.

        Idle Ray workers and the status probe are omitted because they are short-lived.
        """
        names = {name for _, name in cluster_processes(self._context.lab, node)}
        return {name for name in names if not name.startswith(("ray::IDLE", "sage-program"))}

    def _wait_for_first_alarm(
        self,
        kind: Faults,
        targets: list[str],
        injection_times: tuple[float, float],
        detection_timeout: timedelta,
        expected_reason: str,
    ) -> float:
        """Return the time of the first alarm after the first injection. The limit counts from the last injection."""
        start_time, last_injection_time = injection_times

        def read_alarms() -> list[tuple[float, str, str]]:
            state_events = list_events(self._context, "observed", since=start_time)
            alarm_events = [event for event in state_events if event["node"] in targets and event["state"] != "running"]
            return [
                (event["monotonic"], event["node"], f"{event['state']}: {event['reason']}") for event in alarm_events
            ]

        def has_expected_reason(seen_alarms: list[tuple[float, str, str]]) -> bool:
            return any(expected_reason in alarm_text for _, _, alarm_text in seen_alarms)

        detection_limit_seconds = scale_seconds(detection_timeout)
        expected_alarms_text = f"at least one{f' with {expected_reason!r}' if expected_reason else ''}"
        seen_alarms = wait_until(
            f"the alarms over '{kind}'",
            read_alarms,
            has_expected_reason,
            detection_timeout,
            expected_alarms_text,
            lag=timedelta(seconds=1),
        )
        first_alarm_time = next(
            alarm_time for alarm_time, _, alarm_text in seen_alarms if expected_reason in alarm_text
        )
        if (delay := first_alarm_time - last_injection_time) > detection_limit_seconds:
            raise DeadlineError(f"it was detected after {delay:.2f} s, should be {detection_limit_seconds:g} s")
        return first_alarm_time
