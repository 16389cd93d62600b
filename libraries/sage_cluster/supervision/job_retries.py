"""Reports failures of the configured jobs, and decides when to retry them."""

from __future__ import annotations

import logging
from dataclasses import dataclass

from sage_cli.waiting import Deadline
from sage_cluster.errors import NodeError, SshError
from sage_cluster.on_node.protocol import FailedJob
from sage_cluster.steps.declared_work import DeclaredWork
from sage_cluster.supervision.health import compute_backoff_seconds
from sage_cluster.supervision.repair import Repairer

FAILED_JOB_POLL_SECONDS = 5.0
ENDED_JOB_POLL_SECONDS = 120.0
"""The interval once all jobs have ended. Only an operation starts one again, and that triggers a poll at once."""
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class _RetryDeadlines:
    """The deadlines that decide when a failed job is retried.

    A job is never retried before ``backoff_deadline``. If some workers are down, the retry is postponed until they
    return or ``worker_wait_deadline`` passes.
    """

    backoff_deadline: Deadline
    worker_wait_deadline: Deadline


class JobRetrier:
    """Retries failed jobs.

    The attempt counts are stored on the head, so they are not lost if another supervisor takes over.
    """

    def __init__(self, repairer: Repairer) -> None:
        self._repairer = repairer
        self._context = repairer.context
        self._declared_work = DeclaredWork(self._context)
        self._retry_deadlines: dict[str, _RetryDeadlines] = {}
        self._next_poll_deadline = Deadline(0)
        self._polled_intent_checksum = ""

    def poll_or_submit_retries(self, *, has_all_workers: bool) -> None:
        """Submit the job retries that are due. If none is due, poll for failed jobs.

        Raises ClusterBusyError, NodeError or SshError.
        """
        run_ids_to_retry = [
            run_id
            for run_id, deadlines in self._retry_deadlines.items()
            if deadlines.backoff_deadline.has_expired()
            and (has_all_workers or deadlines.worker_wait_deadline.has_expired())
        ]
        checksum = self._context.coordinator.intent.checksum
        if run_ids_to_retry:
            with self._repairer.hold_cluster_lock("work"):
                self._handle_failures(self._declared_work.poll_and_retry_failed_jobs(run_ids_to_retry=run_ids_to_retry))
        elif self._next_poll_deadline.has_expired() or checksum != self._polled_intent_checksum:
            self._next_poll_deadline, self._polled_intent_checksum = Deadline(FAILED_JOB_POLL_SECONDS), checksum
            try:
                jobs = self._declared_work.poll_jobs()
                self._handle_failures(jobs["failed"])
                if jobs["have_all_ended"] and not self._retry_deadlines:
                    self._next_poll_deadline = Deadline(ENDED_JOB_POLL_SECONDS)
            except (NodeError, SshError) as error:  # the head's watcher reports an unresponsive head
                log.debug("the declared jobs were not checked: %s", error)

    def _handle_failures(self, failed_jobs: list[FailedJob]) -> None:
        config, previous_deadlines = self._context.config.load(), self._retry_deadlines
        self._retry_deadlines = {
            job["run"]: previous_deadlines.get(job["run"])
            or _RetryDeadlines(
                Deadline(compute_backoff_seconds(job["attempt"], config.recovery)), Deadline(config.work.timeout)
            )
            for job in failed_jobs
            if not job["is_final"]
        }
        unreported_jobs = [job for job in failed_jobs if not job["is_reported"]]
        for job in unreported_jobs:
            for event in ("job failed", "job given up") if job["is_final"] else ("job failed",):
                self._context.journal.record(
                    event, node="work", job=job["name"], attempt=job["attempt"], error=job["error"]
                )
        if unreported_jobs:
            self._declared_work.poll_and_retry_failed_jobs(reported_run_ids=[job["run"] for job in unreported_jobs])
