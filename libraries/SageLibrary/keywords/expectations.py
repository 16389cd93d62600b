"""Keywords that check the result of the last operation and the state of the cluster."""

from __future__ import annotations

import time
from datetime import timedelta

from robot.api import logger
from robot.api.deco import keyword

from sage_cluster import NodeState
from sage_harness.blame import make_operation_error
from sage_harness.gaps import DASHBOARD_GAP, MANAGERS_GAP, GapError
from sage_harness.steps.health import (
    await_all_nodes_in_state,
    await_node_state,
    confirm_with_own_status,
    query_node_state,
    query_status,
)
from sage_harness.vocabulary.node_name import NodeName
from sage_harness.waiting import (
    NO_WAIT,
    assert_value_stays,
    await_value,
    choose_error_type,
    format_for_message,
    scale_seconds,
)
from sage_results.recording.recording import Observation
from sage_results.recording.verdict import DeadlineError
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG


class ExpectationKeywords(Component):
    """Cluster checks.

    Keywords that check the last operation fail if the current test has not run one. Keywords that check a node's state
    query the cluster manager each time.
    """

    @keyword(tags=[CHECK_TAG])
    def the_operation_should_succeed(self, within: timedelta | None = None) -> None:
        """Fails unless the last operation succeeded on every node.

        If ``within`` is given, also fails if the operation took longer than that.

        | Start The Cluster |
        | The Operation Should Succeed | within=45 s |
        """
        result = self.last_result()
        if not result.success:
            raise make_operation_error(f"'{result.operation}' failed:\n{result.message}", result)
        if within is not None and result.elapsed > (limit_seconds := scale_seconds(within)):
            raise DeadlineError(
                f"'{result.operation}' took {result.elapsed:.1f} s, should be {limit_seconds:g} s or less"
            )

    @keyword(tags=[CHECK_TAG])
    def the_operation_should_fail(self, *parts: str) -> None:
        """Fails unless the last operation failed with a message containing all ``parts``.

        | The Operation Should Fail | head.head_port | taken by |
        """
        result = self.last_result()
        if result.success:
            raise AssertionError(f"'{result.operation}' succeeded, should have failed")
        missing_parts = [part for part in parts if part not in result.message]
        if missing_parts:
            raise AssertionError(
                f"the failure was '{result.message}', should contain '{format_for_message(missing_parts)}'"
            )

    @keyword(tags=[CHECK_TAG])
    def the_operation_should_fail_only_on(self, node: NodeName) -> None:
        """Fails unless the last operation failed on this node and on no other.

        | The Operation Should Fail Only On | worker-2 |
        """
        failed_nodes = [result.name for result in self.last_result().failed]
        if failed_nodes != [node]:
            raise AssertionError(f"the nodes that failed were {format_for_message(failed_nodes)}, should be {node}")

    @keyword(tags=[CHECK_TAG])
    def the_operation_should_have_started_no_node(self) -> None:
        """Fails unless the last operation found all of its target nodes already running.

        | The Operation Should Have Started No Node |
        """
        started_nodes = [node.name for node in self.last_result().nodes if not node.details.get("already_running")]
        if started_nodes:
            raise AssertionError(
                f"the nodes that were started were {format_for_message(started_nodes)}, should be none"
            )

    @keyword(tags=[CHECK_TAG])
    def workers_should_have_started_in_parallel(self) -> None:
        """Fails unless the last operation's first two worker starts overlapped in time.

        Always passes if there are fewer than two workers. Reports "not checked" if the cluster manager is an external
        command, which does not report when each node starts.

        | Workers Should Have Started In Parallel |
        """
        if self.context.uses_external_commands:
            self.context.omissions.record_missed_check(
                GapError("parallel starts, because these managers do not report when each node starts", MANAGERS_GAP)
            )
            return
        workers = {node.name for node in self.last_result().nodes} - {"head"}
        observations = self._get_last_operation_observations()
        worker_state_sequence = [
            observation.state
            for observation in observations
            if observation.node in workers and observation.state in {"starting", "running"}
        ]
        if len(workers) > 1 and worker_state_sequence[:2] != ["starting", "starting"]:
            raise AssertionError(f"the workers were {worker_state_sequence}, should include two whose starts overlap")

    @keyword(tags=[CHECK_TAG])
    def number_of_parallel_starts_should_be(self, count: int) -> None:
        """Checks how many nodes the last operation started at the same time. Fails unless the peak was ``count``.

        Reports "not checked" if the cluster manager is an external command.

        | Number Of Parallel Starts Should Be | 2 |
        """
        if self.context.uses_external_commands:
            self.context.omissions.record_missed_check(
                GapError("parallel starts, because these managers do not report when each node starts", MANAGERS_GAP)
            )
            return
        starting_nodes: set[str] = set()
        peak_parallel_starts = 0
        for observation in self._get_last_operation_observations():
            starting_nodes = (
                starting_nodes | {observation.node}
                if observation.state.startswith("starting")
                else starting_nodes - {observation.node}
            )
            peak_parallel_starts = max(peak_parallel_starts, len(starting_nodes))
        if peak_parallel_starts != count:
            raise AssertionError(f"the nodes that started at once were {peak_parallel_starts}, should be {count}")

    @keyword(tags=[CHECK_TAG])
    def no_process_should_have_been_killed(self) -> None:
        """Fails if the last operation had to kill Ray processes that did not exit by themselves.

        One killed process is allowed on the head, because the GCS can hang during shutdown while it waits for raylets.
        Reports "not checked" if the cluster manager is an external command.

        | No Process Should Have Been Killed |
        """
        result = self.last_result()
        if self.context.uses_external_commands:
            self.context.omissions.record_missed_check(
                GapError("killed processes, because these managers do not report them", MANAGERS_GAP)
            )
            return
        for node in result.nodes:
            killed_process_count = len(node.details.get("forced", []))
            allowed_kill_count = 1 if node.name == "head" else 0
            if killed_process_count > allowed_kill_count:
                raise DeadlineError(  # they outlasted cluster.stop_timeout
                    f"the processes killed on {node.name} were {killed_process_count}, "
                    f"should be {allowed_kill_count} at most"
                )

    @keyword(tags=[CHECK_TAG])
    def node_should_be(self, node: NodeName, state: NodeState, within: timedelta = NO_WAIT) -> None:
        """Fails unless the node is in this state. If ``within`` is given, waits up to that long for the state.

        ``state`` is running, stopped, unreachable, cut off, unregistered, hung or incomplete.

        | Node Should Be | worker-1 | running | within=1 minute |
        """
        await_node_state(self.context, node, state, within)

    @keyword(tags=[CHECK_TAG])
    def node_state_should_remain(self, node: NodeName, state: NodeState, lasting: timedelta) -> None:
        """Fails unless the node is in this state and stays in it. ``lasting`` is how long to keep checking.

        | Node State Should Remain | worker-1 | stopped | 10 s |
        """
        assert_value_stays(f"the state of {node}", lambda: query_node_state(self.context, node), state.value, lasting)

    @keyword(tags=[CHECK_TAG])
    def every_node_should_be(self, state: NodeState, within: timedelta = NO_WAIT) -> None:
        """Fails unless the head and all configured workers are in this state. ``within`` is how long to wait for it.

        | Every Node Should Be | running | within=2 minutes |
        """
        await_all_nodes_in_state(self.context, state, within)

    @keyword(tags=[CHECK_TAG])
    def the_active_workers_should_be(self, *names: NodeName, within: timedelta = NO_WAIT) -> None:
        """Fails unless exactly these workers are running. List them in the order of the configuration file.

        ``within`` is how long to wait for that.

        | The Active Workers Should Be | worker-1 | worker-2 |
        """
        active_workers = await_value(lambda: query_status(self.context).active_workers, [*map(str, names)], within)
        if active_workers != list(names):
            raise choose_error_type(within)(
                f"the active workers were {format_for_message(active_workers)}, should be {format_for_message(names)}"
            )
        confirm_with_own_status(self.context)

    @keyword
    def get_ray_session(self) -> str:
        """Returns the name of the head's Ray session. Does not fail on a stopped head, but returns an empty string.

        | ${session}= | Get Ray Session |
        """
        return query_status(self.context).head.session

    @keyword(tags=[CHECK_TAG])
    def the_dashboard_should_answer(self) -> str:
        """Fails unless the Ray dashboard answers over HTTP and reports the head's session. Returns its URL.

        Skips the test if ``head.dashboard`` is false.

        | ${url}= | The Dashboard Should Answer |
        """
        if self.context.cluster.config.get("head.dashboard") is False:
            raise GapError("head.dashboard is false", DASHBOARD_GAP)
        dashboard_info = self.context.cluster.head.dashboard()
        session = self.get_ray_session()
        if dashboard_info["session"] != session:
            raise AssertionError(f"the dashboard's session was '{dashboard_info['session']}', should be '{session}'")
        logger.info(f"dashboard at {dashboard_info['url']}, Ray {dashboard_info['ray_version']}")
        return str(dashboard_info["url"])

    def _get_last_operation_observations(self) -> tuple[Observation, ...]:
        return self.context.timeline.get_recording(time.monotonic() - self.last_result().elapsed - 1).observations
