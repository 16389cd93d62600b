"""Summarise a row that a job has passed, with advice on what would differ on its own cluster."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from sage_apps.jobs.verdict import JobRun, JobRunChecker
from sage_apps.judge.promise_results import format_promise_lines
from sage_apps.observers.advice import (
    KEEPALIVE_ENV_VAR,
    RAY_DEFAULT_KEEPALIVE_MS,
    RunConditions,
)
from sage_harness.context import Context
from sage_harness.vocabulary.row import ScenarioRow
from sage_results.recording.advice import append_advice


@dataclass(frozen=True)
class RowSummary:
    """The summary of one row of a job."""

    context: Context
    row: ScenarioRow
    checker: JobRunChecker

    @property
    def conditions(self) -> RunConditions:
        """The circumstances of the row's runs, which decide the advice for a failure."""
        if self.row.faults.hits_shared_directory:
            return RunConditions.STORAGE_FAULT
        has_slow_failover = self.row.faults.silences_node and self._keepalive_ms == RAY_DEFAULT_KEEPALIVE_MS
        return RunConditions.SLOW_FAILOVER if has_slow_failover else RunConditions.FAULT

    def record(self, run: JobRun, coverage: str = "", *advice: str) -> str:
        """Record the summary of the row's run, and return its message."""
        checker = self.checker
        summary = checker.summarize_run(run)
        actor_advice = run.outcome_counts.advise_on_dead_actors(checker.baseline.outcome_counts)
        advice = tuple(dict.fromkeys([*checker.find_resumption(run).advice, *actor_advice, *advice]))
        self.context.rows.summarize(summary, *advice)
        return append_advice(summary + format_promise_lines(checker.evaluate_run(run)) + coverage, *advice)

    def record_slowest(self, runs: Sequence[JobRun], coverage: str, *advice: str) -> str:
        """Record the summary of the most telling of several runs, with the advice of all, and return its message."""
        checker, baseline_counts = self.checker, self.checker.baseline.outcome_counts
        hints = [*advice, *(hint for run in runs for hint in run.outcome_counts.advise_on_dead_actors(baseline_counts))]
        if self.row.faults.silences_node and self._keepalive_ms != RAY_DEFAULT_KEEPALIVE_MS:
            keepalive_setting = f"{KEEPALIVE_ENV_VAR}={self._keepalive_ms} (or cluster.keepalive)"
            hints.append(f"set {keepalive_setting} on your nodes too: by default, Ray can wait 5 minutes here")
        slowest = max(runs, key=lambda run: (bool(checker.find_resumption(run).restarts), run.program_result.seconds))
        return self.record(slowest, coverage, *hints)

    @property
    def _keepalive_ms(self) -> str:
        config = self.context.cluster.config
        head_environ = config.get("head.env") or {}
        configured_ms = str(1000 * int(config.get("cluster.keepalive") or 0) or RAY_DEFAULT_KEEPALIVE_MS)
        if KEEPALIVE_ENV_VAR not in head_environ and configured_ms != RAY_DEFAULT_KEEPALIVE_MS:
            return configured_ms
        environ = {**head_environ, **self.checker.job.sources.environment}
        return str(environ.get(KEEPALIVE_ENV_VAR, RAY_DEFAULT_KEEPALIVE_MS))
