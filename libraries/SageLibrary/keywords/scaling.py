"""Keywords that check and limit which workers are in the cluster."""

from __future__ import annotations

import time
from datetime import timedelta
from typing import Any, cast

from robot.api import logger
from robot.api.deco import keyword

from sage_cli.waiting import Deadline
from sage_harness.blame import make_operation_error
from sage_harness.gaps import MANAGERS_GAP, GapError, WrittenSkip
from sage_harness.observers.ray_watch import NODE_QUERY_ERRORS, query_alive_nodes
from sage_harness.ray_processes import list_own_processes
from sage_harness.steps.members import configure_workers
from sage_harness.vocabulary.node_name import require_at_least_one_node
from sage_harness.vocabulary.spare import describe_missing_nodes
from sage_harness.waiting import POLL_SECONDS, format_for_message, scale_seconds
from sage_results.recording.verdict import DeadlineError, InconclusiveError
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG


class ScalingKeywords(Component):
    """Cluster membership."""

    @keyword
    def skip_unless_the_lab_has_enough_workers(self, count: int) -> None:
        """Skips the test if the lab has fewer than ``count`` workers. Fails if no lab is up.

        | Skip Unless The Lab Has Enough Workers | 10 |
        """
        worker_count = sum(node.role == "worker" for node in self.context.lab.nodes)
        if worker_count < count:
            missing = [f"worker-{number}" for number in range(worker_count + 1, count + 1)]
            raise WrittenSkip(describe_missing_nodes(self.context.lab, missing))

    @keyword
    def stop_and_remove_all_workers_except(self, *workers: str) -> None:
        """Keeps only the given workers in the configuration file, and stops Ray on all other workers and spare nodes.

        Starts nothing. Fails if a node cannot be stopped.

        | Stop And Remove All Workers Except | worker-1 | worker-2 |
        """
        other_nodes = [node.name for node in self.context.lab.nodes if node.role != "head" and node.name not in workers]
        nodes_to_stop = [name for name in other_nodes if list_own_processes(self.context.lab.node(name), "raylet")]
        if nodes_to_stop:
            configure_workers(self.context, *workers, *nodes_to_stop)
            result = self.context.cluster.workers.stop_workers(names=nodes_to_stop)
            if not result.success:
                raise make_operation_error(
                    f"{', '.join(nodes_to_stop)} could not be stopped:\n{result.message}", result
                )
        configure_workers(self.context, *workers)

    @keyword(tags=[CHECK_TAG])
    def worker_should_have_been_drained(self, *workers: str) -> None:
        """Fails unless the last operation drained these workers.

        Draining lets a worker finish its running work before the worker is stopped. Reports "not checked" if the
        cluster manager is an external command.

        | Worker Should Have Been Drained | worker-2 |
        """
        require_at_least_one_node(workers)
        drained_workers = [node.name for node in self.last_result().nodes if node.details.get("drained")]
        if self.context.uses_external_commands:
            self.context.omissions.record_missed_check(
                GapError("the drain, because these managers do not report it", MANAGERS_GAP)
            )
            return
        undrained_workers = [worker for worker in workers if worker not in drained_workers]
        if undrained_workers:
            raise AssertionError(
                f"the workers that were drained were {format_for_message(drained_workers)}, "
                f"should have been {format_for_message(undrained_workers)} too"
            )

    @keyword(tags=[CHECK_TAG])
    def at_most_one_worker_should_be_down(self, *workers: str, within: timedelta) -> None:
        """Monitors a rolling restart until it ends. Start the restart with `Start Background Operation`.

        Fails if two workers are down at once, according to Ray or the cluster's journal. Also fails if the restart
        exceeds the time limit ``within``. The test is inconclusive if a listed worker is never seen to go down.

        | At Most One Worker Should Be Down | worker-1 | worker-2 | within=2 minutes |
        """
        require_at_least_one_node(workers)
        restart_begin_event = self.events("begin")[-1]
        timeout_seconds = scale_seconds(within)
        deadline = Deadline(timeout_seconds)
        down_workers_per_poll: list[set[str]] = []
        while self.context.operations.current():
            if not deadline.remaining_seconds():
                raise DeadlineError(
                    f"'{restart_begin_event['operation']}' was still running, should end within {timeout_seconds:g} s"
                )
            try:
                down_workers = set(workers) - query_alive_nodes(self.context.lab, self.context.cluster.config)
            except NODE_QUERY_ERRORS as error:
                logger.info(f"Ray did not answer: {error}")
            else:
                if not down_workers_per_poll or down_workers_per_poll[-1] != down_workers:
                    logger.info(f"away: {', '.join(sorted(down_workers)) or 'none'}")
                down_workers_per_poll.append(down_workers)
            time.sleep(scale_seconds(POLL_SECONDS))
        start_time = float(restart_begin_event["monotonic"])
        try:
            self._check_at_most_one_worker_down(
                workers, down_workers_per_poll, self._read_down_workers_from_journal(start_time)
            )
        except InconclusiveError:
            # A failed restart leaves the remaining workers running. Its error is the cause, so report that.
            for result in cast("list[dict[str, Any]]", self.events("result", since=start_time)):
                if errors := [node["error"] for node in result["nodes"] if node["error"]]:
                    raise AssertionError(
                        f"'{result['operation']}' failed before every worker was restarted: {errors[0]}"
                    ) from None
            raise

    def _check_at_most_one_worker_down(
        self, workers: tuple[str, ...], down_workers_per_poll: list[set[str]], down_workers_per_event: list[set[str]]
    ) -> None:
        for source, down_worker_sets in (("Ray", down_workers_per_poll), ("the journal", down_workers_per_event)):
            largest_down_set = max(down_worker_sets, key=len, default=set())
            if len(largest_down_set) > 1:
                raise AssertionError(
                    f"the workers down at the same time were {format_for_message(sorted(largest_down_set))} by "
                    f"{source}, "
                    "should be one at most"
                )
            workers_never_seen_down = set(workers).difference(*down_worker_sets)
            if workers_never_seen_down:
                raise InconclusiveError(
                    f"{format_for_message(sorted(workers_never_seen_down))} were never seen down by {source}, "
                    f"in {len(down_worker_sets)} polls"
                )
        logger.info(f"Ray was queried {len(down_workers_per_poll)} times")

    def _read_down_workers_from_journal(self, start_time: float) -> list[set[str]]:
        """Return which workers were down at each step of a rolling restart, according to the journal.

        The result has one set of workers for each event in which a worker went down or came back.
        """
        down_workers: set[str] = set()
        down_worker_sets = []
        for event in self.events("away", "back", since=start_time):
            down_workers = (
                down_workers | {event["node"]} if event["event"] == "away" else down_workers - {event["node"]}
            )
            down_worker_sets.append(down_workers)
        return down_worker_sets
