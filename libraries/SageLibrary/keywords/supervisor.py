"""Keywords that control and check the supervisor, the process that monitors and repairs the cluster."""

from __future__ import annotations

import signal
import time
from datetime import timedelta

import psutil
from robot.api import logger
from robot.api.deco import keyword

from sage_cluster.supervision.health import Health
from sage_harness.context import Context
from sage_harness.observers.operation_check import find_supervisor_pids
from sage_harness.steps.health import (
    HEALTHY_CLUSTER_TIMEOUT,
    await_healthy,
    read_states_from_supervisor,
    require_supervisor_pid,
)
from sage_harness.steps.recovery import await_worker_recovery
from sage_harness.vocabulary.event import EventNode, check_event
from sage_harness.vocabulary.node_name import NodeName
from sage_harness.waiting import format_for_message, wait_for_value, wait_until
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG, make_fault_tags

JOURNAL_EVENT_TIMEOUT = timedelta(seconds=5)


class SupervisorKeywords(Component):
    """Supervision.

    The supervisor is the process that monitors the cluster and repairs it. If the cluster manager has none, keywords
    that need it skip the test.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._event_count_start_time = time.monotonic()

    @keyword
    def get_supervisor_pid(self) -> int:
        """Returns the process ID of the supervisor. Fails if none is running.

        | ${pid}= | Get Supervisor Pid |
        """
        return require_supervisor_pid(self.context)

    @keyword(tags=make_fault_tags("supervisor killed"))
    def kill_the_supervisor(self) -> None:
        """Kills the supervisor with SIGKILL.

        Fails if no supervisor was running beforehand, or if a supervisor is still running five seconds later.

        | Kill The Supervisor |
        """
        self._send_signal(signal.SIGKILL)
        wait_for_value("a supervisor", self.context.supervision.is_running, False, timedelta(seconds=5))

    @keyword(tags=make_fault_tags("supervisor stopped"))
    def supervisor_should_tolerate_being_suspended(self, lasting: timedelta) -> None:
        """Suspends the supervisor, as when a laptop sleeps, and resumes it after ``lasting``.

        Fails if the supervisor does not notice the pause, if it raises an alarm about a node, or if a node is not
        running afterwards.

        | Supervisor Should Tolerate Being Suspended | 5 s |
        """
        start_time = time.monotonic()
        self._send_signal(signal.SIGSTOP)
        try:
            time.sleep(lasting.total_seconds())
        finally:
            self._send_signal(signal.SIGCONT)
        wait_until(
            "the pauses noticed",
            lambda: len(self.events("paused", since=start_time)),
            bool,
            JOURNAL_EVENT_TIMEOUT,
            "one",
        )
        self.supervisor_should_see_all_nodes_running()
        alarms = [f"{event['node']}: {event['reason']}" for event in self.events("observed", since=start_time)]
        if alarms:
            raise AssertionError(f"the alarms after the pause were {format_for_message(alarms)}, should be none")

    @keyword
    def stop_the_supervisor(self) -> None:
        """Stops the supervisor and leaves the cluster running. Does not fail if no supervisor is running.

        | Stop The Supervisor |
        """
        self.context.supervision.end()

    @keyword(tags=[CHECK_TAG])
    def supervisor_should_report(self, node: NodeName, reason: str, within: timedelta) -> None:
        """Waits until the supervisor's explanation of the node's state contains ``reason``. Fails after ``within``.

        | Supervisor Should Report | worker-1 | sshd does not listen | within=20 s |
        """
        wait_until(
            f"the supervisor's reason for {node}",
            lambda: (
                reported_reason["reason"]
                if (reported_reason := self.context.supervision.states().get(node))
                else "nothing"
            ),
            lambda reported_reason: reason in reported_reason,
            within,
            reason,
        )

    @keyword
    def start_counting_repairs(self) -> None:
        """Marks the time from which the supervisor's repairs and events are counted. Never fails.

        Used by `Nothing Should Have Been Repaired`, `Repair Count Should Be At Most` and `Supervisor Should Log Event`.

        | Start Counting Repairs |
        """
        self._event_count_start_time = time.monotonic()

    @keyword(tags=[CHECK_TAG])
    def nothing_should_have_been_repaired(self) -> None:
        """Fails if the supervisor has decided on a repair since `Start Counting Repairs`.

        | Nothing Should Have Been Repaired |
        """
        self.repair_count_should_be_at_most(0)

    @keyword(tags=[CHECK_TAG])
    def repair_count_should_be_at_most(self, count: int) -> None:
        """Fails if the supervisor has decided on more than ``count`` repairs since `Start Counting Repairs`.

        | Repair Count Should Be At Most | 2 |
        """
        repair_decisions = self.events("decided", since=self._event_count_start_time)
        repairs = [f"{event['node']}: {event['action']}: {event['reason']}" for event in repair_decisions]
        logger.info(f"repairs: {repairs}")
        if len(repairs) > count:
            raise AssertionError(f"the repairs were {format_for_message(repairs)}, should be {count} at most")

    @keyword(tags=[CHECK_TAG])
    def supervisor_should_log_event(
        self, node: EventNode, event: str, text: str = "", within: timedelta = JOURNAL_EVENT_TIMEOUT
    ) -> None:
        """Waits until the supervisor has logged this event for the node. Fails after ``within``.

        Only events since `Start Counting Repairs` count. The event's error or reason must contain ``text``. Skips the
        test if there is no supervisor. The node of ``job failed`` and ``job given up`` is ``work``.

        | Supervisor Should Log Event | worker-1 | repair failed | host key | within=30 s |
        """
        check_event(node, event)
        self.context.skip_unless_supervised()

        def read_event_details() -> list[str]:
            events = [
                entry for entry in self.events(event, since=self._event_count_start_time) if entry.get("node") == node
            ]
            return [entry.get("error") or entry.get("reason") or event for entry in events]

        def contains_expected_text(event_details: list[str]) -> bool:
            return any(text in entry for entry in event_details)

        wait_until(
            f"the events '{event}' of {node}",
            read_event_details,
            contains_expected_text,
            within,
            text or "at least one",
        )

    @keyword(tags=[CHECK_TAG])
    def supervisor_should_see_all_nodes_running(self, within: timedelta = HEALTHY_CLUSTER_TIMEOUT) -> None:
        """Waits until the supervisor sees all nodes running. Fails after ``within``.

        Also fails if the cluster status is not healthy at that point. Without a supervisor, waits until the cluster
        status shows all nodes running. For an immediate check that also covers Ray and the nodes' processes, use
        `The Whole Cluster Should Be Running`.

        | Supervisor Should See All Nodes Running | within=60 s |
        """
        await_healthy(self.context, within)

    @keyword(tags=[CHECK_TAG])
    def supervisor_should_report_node_state(self, node: NodeName, state: Health, within: timedelta) -> None:
        """Waits until the supervisor reports the node in this state. Fails after ``within``.

        ``state`` is running, suspect, lost, recovering or quarantined.

        | Supervisor Should Report Node State | worker-1 | lost | within=6 s |
        """
        wait_for_value(
            f"the supervisor's view of {node}",
            lambda: read_states_from_supervisor(self.context).get(node, "none"),
            state.value,
            within,
        )

    @keyword(tags=[CHECK_TAG])
    def worker_should_recover_automatically(self, worker: NodeName, within: timedelta) -> None:
        """Waits until the worker is running again. Does not start the worker. Fails after ``within``.

        The test is inconclusive if nothing has happened to the worker. Check a bystander with `Node Should Be`.

        | Worker Should Recover Automatically | worker-1 | within=60 s |
        """
        await_worker_recovery(self.context, worker, within)

    def _send_signal(self, signal_number: signal.Signals) -> None:
        pid = self.get_supervisor_pid()
        process = psutil.Process(pid)  # psutil guards against reuse of the pid from here on
        if pid not in find_supervisor_pids(self.context.lab.config_path):
            raise AssertionError(f"process {pid} is not this cluster's supervisor")
        process.send_signal(signal_number)
