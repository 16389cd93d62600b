"""Starts the head and the workers with as much overlap as Ray allows.

Workers import Ray while the head starts, and join as soon as its raylet is registered, while its agents still start.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection
from concurrent.futures import Future
from contextlib import closing

from sage_cluster.context import ClusterContext
from sage_cluster.head_manager import HeadManager
from sage_cluster.model import OperationResult
from sage_cluster.nodes.held_starts import HeldStarts
from sage_cluster.nodes.spec import worker_nodes
from sage_cluster.on_node.start import BEGUN, REGISTERED
from sage_cluster.waiting import HEED_SECONDS, await_ends
from sage_cluster.worker_manager import WorkerManager


class OverlappedStart:
    """One start of the head and of the workers with these ``names``, within an operation."""

    def __init__(self, context: ClusterContext, names: Collection[str]) -> None:
        self._context = context
        self._config = context.config.load()
        self._workers = [node for node in worker_nodes(self._config) if node.name in names]
        self._held = HeldStarts(context)
        self._attempts = 0
        self._may_join = threading.Event()
        self._head: Future[OperationResult] = Future()

    def run(
        self, *, fence: bool = False, before_workers: Callable[[], None] = lambda: None
    ) -> tuple[OperationResult, OperationResult | None]:
        """The results of the head, and of the workers unless the head did not start. ``fence`` is for the head.

        ``before_workers`` is called once the head can be joined, or has failed. The workers start in the calling
        thread, which Ctrl-C interrupts.
        """
        membership, workers = self._context.membership, WorkerManager(context=self._context)
        names, wanted_before = [node.name for node in self._workers], membership.wanted()
        thread = threading.Thread(target=self._start_head, args=(fence,), name="start-head", daemon=True)
        with closing(self._held):
            thread.start()
            while not self._may_join.wait(HEED_SECONDS):
                pass
            attempts, is_early = self._attempts, not self._head.done()
            if is_early:  # before any worker: this controller may be killed from now on
                membership.want([self._config.head.host])
            before_workers()
            joined = workers.start_held(names=names, held=self._held) if is_early or self._head_runs() else None
            await_ends([thread])
        if self._head_runs():
            return self._head.result(), joined if self._attempts == attempts else workers.start_workers(names=names)
        if joined:  # the head failed after all
            workers.stop_workers(True, names=[name for name in names if name not in wanted_before])
            membership.unwant({self._config.head.host} - wanted_before)
        return self._head.result(), None

    def interrupt(self) -> None:
        """Close the connections that it has beside the context's."""
        self._held.close()

    def _start_head(self, fence: bool) -> None:
        try:
            with self._context.operations.reentrant():
                head = HeadManager(context=self._context)
                self._head.set_result(head.start_in_stages(on_stage=self._on_stage, fence=fence))
        except BaseException as error:  # noqa: BLE001 - raised in the calling thread
            self._head.set_exception(error)
        finally:
            self._may_join.set()

    def _on_stage(self, stage: str) -> None:
        if stage == BEGUN:
            self._attempts += 1
            self._held.begin(self._workers[: self._config.cluster.start_concurrency])
        elif stage == REGISTERED:
            self._may_join.set()

    def _head_runs(self) -> bool:
        return any(node.success for node in self._head.result().nodes)
