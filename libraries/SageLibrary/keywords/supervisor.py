"""Keywords for the supervisor: who it is, what it thinks of each node, and what it repaired."""

from __future__ import annotations

import signal
import time
from datetime import timedelta

import psutil
from robot.api import SkipExecution, logger
from robot.api.deco import keyword

from sage_cluster.supervision.health import Health
from SageLibrary.arguments.node_name import NodeName
from SageLibrary.context import Context
from SageLibrary.keywords.component import Component
from SageLibrary.observers.operation_check import supervisors_of
from SageLibrary.steps.health import HEALTHY, await_healthy, supervised_states, supervisor_pid
from SageLibrary.tags import breaks
from SageLibrary.waiting import as_text, becomes, wait_until

NOTICED = timedelta(seconds=5)


class SupervisorKeywords(Component):
    """The supervisor."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._moment = time.monotonic()

    @keyword
    def the_supervisor(self) -> int:
        """The process that supervises the cluster now, by its pid; it fails when there is none."""
        return supervisor_pid(self.context)

    @keyword(tags=breaks("supervisor killed"))
    def kill_the_supervisor(self) -> None:
        """Kill -9 the supervisor, and see that it is gone."""
        self._signal(signal.SIGKILL)
        becomes("a supervisor", self.context.supervision.is_running, False, timedelta(seconds=5))

    @keyword(tags=breaks("supervisor stopped"))
    def supervisor_should_bear_a_pause(self, lasting: timedelta) -> None:
        """The supervisor is paused for a time, as when a laptop sleeps. It raises no alarm about any node."""
        began = time.monotonic()
        self._signal(signal.SIGSTOP)
        try:
            time.sleep(lasting.total_seconds())
        finally:
            self._signal(signal.SIGCONT)
        wait_until("the pauses noticed", lambda: len(self.events("paused", since=began)), bool, NOTICED, "one")
        self.everything_should_run()
        alarms = [f"{event['node']}: {event['reason']}" for event in self.events("observed", since=began)]
        if alarms:
            raise AssertionError(f"the alarms after the pause were {as_text(alarms)}, should be none")

    @keyword
    def end_the_supervisor(self) -> None:
        """End the supervisor; the cluster runs on."""
        self.context.supervision.end()

    @keyword
    def supervisor_should_report(self, node: NodeName, reason: str, within: timedelta) -> None:
        """The supervisor's reason for a node's state contains this text within a time."""
        wait_until(
            f"the supervisor's reason for {node}",
            lambda: view["reason"] if (view := self.context.supervision.states().get(node)) else "nothing",
            lambda view: reason in view,
            within,
            reason,
        )

    @keyword
    def note_the_moment(self) -> None:
        """From now on repairs count, for `Nothing Should Have Been Repaired` and `Repairs Should Have Been At Most`."""
        self._moment = time.monotonic()

    @keyword
    def nothing_should_have_been_repaired(self) -> None:
        """Since `Note The Moment` the supervisor decided on no repair."""
        self.repairs_should_have_been_at_most(0)

    @keyword
    def repairs_should_have_been_at_most(self, count: int) -> None:
        """Since `Note The Moment` the supervisor decided on this many repairs at most."""
        decided = self.events("decided", since=self._moment)
        repairs = [f"{event['node']}: {event['action']}: {event['reason']}" for event in decided]
        logger.info(f"repairs: {repairs}")
        if len(repairs) > count:
            raise AssertionError(f"the repairs were {as_text(repairs)}, should be {count} at most")

    @keyword
    def supervisor_should_record(self, node: NodeName, event: str, text: str = "", within: timedelta = NOTICED) -> None:
        """Since `Note The Moment` the journal has this event for a node, or gets it in time.

        ``text``: a part of the event's error or reason. The test is skipped where there is no supervisor.

        | Supervisor Should Record | worker-1 | repair failed | host key | within=30 s |
        """
        if not self.context.is_supervised:
            raise SkipExecution("there is no supervisor, so nobody reports")

        def details() -> list[str]:
            events = [one for one in self.events(event, since=self._moment) if one.get("node") == node]
            return [one.get("error") or one.get("reason") or event for one in events]

        def has_text(seen: list[str]) -> bool:
            return any(text in one for one in seen)

        wait_until(f"the events '{event}' of {node}", details, has_text, within, text or "at least one")

    @keyword
    def everything_should_run(self, within: timedelta = HEALTHY) -> None:
        """The supervisor calls every node running, and so do the node and Ray; where there is none, they alone."""
        await_healthy(self.context, within)

    @keyword
    def node_should_be_supervised_as(self, node: NodeName, state: Health, within: timedelta) -> None:
        """The supervisor calls a node running, suspect, lost, recovering or quarantined within a time."""
        becomes(
            f"the supervisor's view of {node}",
            lambda: supervised_states(self.context).get(node, "none"),
            state.value,
            within,
        )

    @keyword
    def worker_should_be_back_without_help(self, worker: NodeName, within: timedelta) -> None:
        """A worker is active again within a time, by the supervisor alone."""
        wait_until(
            f"the active workers (waiting for {worker})",
            lambda: self.context.cluster.status_cluster().active_workers,
            lambda active: worker in active,
            within,
            worker,
        )

    def _signal(self, number: signal.Signals) -> None:
        pid = self.the_supervisor()
        process = psutil.Process(pid)  # from here on no other one can be meant
        if pid not in supervisors_of(self.context.lab.config_path):
            raise AssertionError(f"process {pid} was another one, should be this cluster's supervisor")
        process.send_signal(number)
