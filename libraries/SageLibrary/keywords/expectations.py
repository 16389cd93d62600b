"""Keywords for what should be true: of the last operation, and of the cluster now or within a time."""

from __future__ import annotations

import time
from datetime import timedelta

from robot.api import SkipExecution, logger
from robot.api.deco import keyword

from sage_cluster import NodeState
from sage_results.recording.recording import Observation
from SageLibrary.arguments.node_name import NodeName
from SageLibrary.keywords.component import Component
from SageLibrary.steps.health import await_state, await_state_of_all, query_status, state_of
from SageLibrary.waiting import as_text, stays, stretched

NOW = timedelta(seconds=0)


class ExpectationKeywords(Component):
    """Expectations. Status is always queried anew."""

    @keyword
    def the_operation_should_succeed(self, within: timedelta | None = None) -> None:
        """The last operation succeeded on every node, and took no longer than ``within``."""
        result = self.last_result()
        if not result.success:
            raise AssertionError(f"'{result.operation}' failed:\n{result.message}")
        if within is not None and result.elapsed > (most := stretched(within).total_seconds()):
            raise AssertionError(f"'{result.operation}' took {result.elapsed:.1f} s, should be {most:g} s or less")

    @keyword
    def the_operation_should_fail(self, *parts: str) -> None:
        """The last operation failed, and its message contains each of the ``parts``."""
        result = self.last_result()
        if result.success:
            raise AssertionError(f"'{result.operation}' succeeded, should have failed")
        missing = [part for part in parts if part not in result.message]
        if missing:
            raise AssertionError(f"the failure was '{result.message}', should contain '{as_text(missing)}'")

    @keyword
    def the_operation_should_fail_only_on(self, node: NodeName) -> None:
        """The last operation failed on this node, names it, and succeeded on all others."""
        failed = [result.name for result in self.last_result().failed]
        if failed != [node]:
            raise AssertionError(f"the nodes that failed were {as_text(failed)}, should be {node}")

    @keyword
    def nothing_should_have_been_started(self) -> None:
        """The last operation succeeded because everything ran already."""
        started = [n.name for n in self.last_result().nodes if not n.details.get("already_running")]
        if started:
            raise AssertionError(f"the nodes that were started were {as_text(started)}, should be none")

    @keyword
    def workers_should_have_started_at_once(self) -> None:
        """In the last operation a second worker began to start before the first one ran.

        Managers that are known by their commands alone do not report it, and are not checked.
        """
        if self.context.managers_by_command:
            return
        workers = {node.name for node in self.last_result().nodes} - {"head"}
        seen = self._seen_in_last_operation()
        phases = [one.state for one in seen if one.node in workers and one.state in {"starting", "running"}]
        if len(workers) > 1 and phases[:2] != ["starting", "starting"]:
            raise AssertionError(f"the workers were {phases}, should be two that start before the first one runs")

    @keyword
    def nodes_that_started_at_once_should_be(self, count: int) -> None:
        """In the last operation this many nodes were starting at the same time, and never more.

        Managers that are known by their commands alone do not report it, and are not checked.
        """
        if self.context.managers_by_command:
            return
        starting: set[str] = set()
        most = 0
        for one in self._seen_in_last_operation():
            starting = starting | {one.node} if one.state.startswith("starting") else starting - {one.node}
            most = max(most, len(starting))
        if most != count:
            raise AssertionError(f"the nodes that started at once were {most}, should be {count}")

    @keyword
    def no_process_should_have_been_killed(self) -> None:
        """In the last operation Ray's processes ended by themselves: Ray could save its state and announce its end.

        One process of the head may be killed: its GCS waits forever for raylets.
        """
        for node in self.last_result().nodes:
            killed = len(node.details.get("forced", []))
            most = 1 if node.name == "head" else 0
            if killed > most:
                raise AssertionError(f"the processes killed on {node.name} were {killed}, should be {most} at most")

    @keyword
    def node_should_be(self, node: NodeName, state: NodeState, within: timedelta = NOW) -> None:
        """A node is in this state now, or becomes so in time.

        ``state``: running, stopped, unreachable, cut off, unregistered, hung or incomplete.

        | Node Should Be | worker-1 | running | within=1 minute |
        """
        await_state(self.context, node, state, within)

    @keyword
    def node_should_stay(self, node: NodeName, state: NodeState, lasting: timedelta) -> None:
        """A node is in this state now and for as long as this."""
        stays(f"the state of {node}", lambda: state_of(self.context, node), state.value, lasting)

    @keyword
    def every_node_should_be(self, state: NodeState, within: timedelta = NOW) -> None:
        """The head and every configured worker are in this state now, or become so in time."""
        await_state_of_all(self.context, state, within)

    @keyword
    def the_active_workers_should_be(self, *names: NodeName) -> None:
        """The workers that run are these, in the order of the configuration."""
        active = query_status(self.context).active_workers
        if active != list(names):
            raise AssertionError(f"the active workers were {as_text(active)}, should be {as_text(names)}")

    @keyword
    def the_session(self) -> str:
        """The name of the head's Ray session; empty when it does not run."""
        return query_status(self.context).head.session

    @keyword
    def the_dashboard_should_answer(self) -> str:
        """The dashboard answers over HTTP with the head's own session. Returns its address.

        The test is skipped when the lab's configuration turns the dashboard off, as under software emulation.
        """
        if self.context.cluster.config.get("head.dashboard") is False:
            raise SkipExecution("head.dashboard is false, as on emulated machines, where it would take too much CPU")
        answer = self.context.cluster.head.dashboard()
        session = self.the_session()
        if answer["session"] != session:
            raise AssertionError(f"the dashboard's session was '{answer['session']}', should be '{session}'")
        logger.info(f"dashboard at {answer['url']}, Ray {answer['ray_version']}")
        return str(answer["url"])

    def _seen_in_last_operation(self) -> tuple[Observation, ...]:
        return self.context.timeline.recording(time.monotonic() - self.last_result().elapsed - 1).observations
