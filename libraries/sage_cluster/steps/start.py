"""Starts the head and the workers, overlapping their startup as far as Ray allows.

The workers import Ray while the head starts. They join as soon as the head's raylet has registered, even if the head's
agent processes are still starting. Both manual starts and repairs use this module.
"""

from __future__ import annotations

import threading
from collections.abc import Collection, Iterator
from concurrent.futures import Future
from contextlib import closing, contextmanager

from sage_cluster.context import ClusterContext
from sage_cluster.model import OperationResult
from sage_cluster.nodes.agent import StartRequest
from sage_cluster.nodes.spec import get_head_node, get_worker_nodes
from sage_cluster.on_node.starting.start import STAGE_ACCEPTING_WORKERS, STAGE_RAY_START_RUNNING
from sage_cluster.operations.operations import run_and_collect_results
from sage_cluster.provisioning.prepare import StartKind
from sage_cluster.steps.head import HeadStartResult, start_head
from sage_cluster.steps.held_starts import PreparedWorkerStarts
from sage_cluster.steps.places import move_ended_nodes
from sage_cluster.steps.worker_steps import WorkerSteps
from sage_cluster.waiting import SIGNAL_POLL_SECONDS, join_threads


class HeadAndWorkersStarter:
    """Starts the head, and the workers that are listed in ``worker_names``. The caller must hold the cluster's lock."""

    def __init__(self, context: ClusterContext, worker_names: Collection[str], request: StartRequest) -> None:
        self._request = request
        self._context = context
        move_ended_nodes(context, [get_head_node(context.config.load())], fence=request.fence)  # workers get its port
        self._config = context.config.load()
        self._workers = [node for node in get_worker_nodes(self._config) if node.name in worker_names]
        self._prepared_starts = PreparedWorkerStarts(context)
        self._head_start_attempts = 0
        self._head_ready_or_failed = threading.Event()
        self._head_future: Future[HeadStartResult] = Future()
        self._already_supervised_names: frozenset[str] = frozenset()
        self._head_attempts_before_workers = 0
        self._was_head_starting = False
        self._workers_result: OperationResult | None = None

    def run(self) -> tuple[HeadStartResult, OperationResult | None]:
        """Start the head and then the workers, and return both results as `finish` does."""
        with self.starting_head():
            self.start_workers()
        return self.finish()

    @contextmanager
    def starting_head(self) -> Iterator[None]:
        """Start the head in another thread, and wait for that thread at the end of the block.

        The block begins when the head is ready for workers to join, and also if the head fails to start.
        """
        self._already_supervised_names = self._context.membership.read_wanted_nodes()
        thread = threading.Thread(target=self._start_head, name="start-head", daemon=True)
        with closing(self._prepared_starts):
            thread.start()
            while not self._head_ready_or_failed.wait(SIGNAL_POLL_SECONDS):
                pass
            self._head_attempts_before_workers = self._head_start_attempts
            self._was_head_starting = not self._head_future.done()
            if self._was_head_starting:  # record the head before any worker, in case this process is killed
                self._context.membership.mark_wanted([self._config.head.host])
            yield
            join_threads([thread])
            self._prepared_starts.release_unused_containers()

    def start_workers(self) -> None:
        """Start the workers, unless the head has failed. Call this method inside `starting_head`.

        The workers are started in the calling thread, so that Ctrl-C can interrupt them.
        """
        if self._was_head_starting or self._head_future.result().is_running:
            self._workers_result = self._start_workers(self._prepared_starts)

    def finish(self) -> tuple[HeadStartResult, OperationResult | None]:
        """Return the results of the head and the workers, after `starting_head` has ended.

        If the head needed a second attempt, the workers are started again. If it did not start, the workers that were
        not wanted before are stopped, and the workers' result is None.
        """
        membership, already_supervised_names = self._context.membership, self._already_supervised_names
        head_result = self._head_future.result()
        if head_result.is_running:  # a second attempt has a new session, which the workers have to join
            return (
                head_result,
                self._workers_result
                if self._head_start_attempts == self._head_attempts_before_workers
                else self._start_workers(None),
            )
        if self._workers_result:  # the head failed after all
            newly_supervised_workers = [node for node in self._workers if node.name not in already_supervised_names]
            membership.mark_unwanted(
                {self._config.head.host, *(node.name for node in newly_supervised_workers)} - already_supervised_names
            )
            WorkerSteps(self._context).stop(newly_supervised_workers, force=True)
        return head_result, None

    def interrupt(self) -> None:
        """Close the SSH connections that were opened to import Ray on the workers in advance."""
        self._prepared_starts.close()

    def _start_workers(self, prepared_starts: PreparedWorkerStarts | None) -> OperationResult:
        worker_steps, restart_disconnected = WorkerSteps(self._context), self._request.recover
        kind = StartKind.RESUME if self._request.keeps_release else StartKind.START
        result = run_and_collect_results(
            "start workers",
            lambda: worker_steps.start(
                self._workers, kind=kind, restart_disconnected=restart_disconnected, prepared_starts=prepared_starts
            ),
        )
        self._context.membership.mark_wanted(node.name for node in result.nodes)  # failures may be just a partition
        return result

    def _start_head(self) -> None:
        # Workers that survived a head crash get the head's whole start time to reconnect, so nothing overlaps.
        keeps_surviving_workers = self._request.recover and self._config.recovery.keep_workers
        try:
            self._head_future.set_result(
                start_head(self._context, self._request, None if keeps_surviving_workers else self._on_head_start_stage)
            )
        except BaseException as error:  # noqa: BLE001 - raised in the calling thread
            self._head_future.set_exception(error)
        finally:
            self._head_ready_or_failed.set()

    def _on_head_start_stage(self, stage: str) -> None:
        if stage == STAGE_RAY_START_RUNNING:
            self._head_start_attempts += 1
            self._prepared_starts.prepare_in_background(self._workers[: self._config.cluster.start_concurrency])
        elif stage == STAGE_ACCEPTING_WORKERS:
            self._head_ready_or_failed.set()
