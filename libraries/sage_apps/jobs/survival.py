"""Run a user's job once without faults, and then again under each fault scenario."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import timedelta
from functools import cache, partial

from robot.api import logger

from sage_apps.command_check import AFTER_RECOVERY_LABEL, run_check_command
from sage_apps.dependencies.servers import (
    make_traffic_detector,
)
from sage_apps.jobs.eviction import fit_notice, get_impact_time
from sage_apps.jobs.hits import (
    BUSIEST_WORKER,
    FaultHits,
    find_components_after_first_checkpoint,
    make_no_actor_error,
)
from sage_apps.jobs.injection import FaultInjection, JobFaultInjector
from sage_apps.jobs.losses import GCS_UNREADABLE_MESSAGE
from sage_apps.jobs.promise import JobPromise
from sage_apps.jobs.runner import JobRunner, RunningJob
from sage_apps.jobs.summary import RowSummary
from sage_apps.jobs.verdict import JobRun, JobRunChecker
from sage_apps.judge.promise_results import PromiseResult
from sage_apps.observers.advice import (
    RunConditions,
    describe_lost_actors,
)
from sage_apps.observers.components import (
    ACTOR_KIND,
    TASK_KIND,
    Component,
    find_worker_with_most_instances,
    format_short_list,
)
from sage_apps.observers.coverage import FaultCoverage
from sage_apps.observers.shortage import describe_persistent_resource_shortage, describe_resource_shortage
from sage_apps.search.search_space import SearchSpace
from sage_apps.session import ApplicationSession
from sage_apps.spec.job import Job
from sage_cli.waiting import Deadline
from sage_harness.steps.faults import skip_if_any_fault_unsupported
from sage_harness.steps.health import await_healthy
from sage_harness.vocabulary.faults import NO_FAULT
from sage_harness.vocabulary.row import ScenarioRow
from sage_harness.vocabulary.target import ACTOR as NODE_OF_ACTOR
from sage_harness.vocabulary.target import EACH_COMPONENT, Target
from sage_harness.waiting import scale_seconds
from sage_lab.faults import FaultKind
from sage_results.recording.advice import append_advice, join_messages, prefix_message
from sage_results.recording.verdict import (
    ApplicationError,
    DeadlineError,
    InconclusiveError,
    InfraError,
)

LONGEST = timedelta(minutes=10)
PATIENCE_SECONDS = 90.0
"""A job's timeout under a fault is three times its duration without faults, plus this margin."""
LOST_NODE_PATIENCE_SECONDS = 180.0
"""The further margin for a node that never returns, whose tasks wait for up to two keepalive timeouts."""
SHORTAGE_CHECK_INTERVAL_SECONDS = 2.0
FAULT_DELAY_FRACTION_BY_ATTEMPT = (0.33, 0.15, 0.0)
"""How long to delay the fault on each successive attempt, as a fraction of the targeted component's lifetime."""
FLAKY_JOB_ADVICE = (
    "the job has to be repeatable: look for random failures, and for files that an earlier run left on the nodes"
)


class SubmittedJob:
    """A submitted job. Its first run has no faults, and is the baseline for the later runs."""

    def __init__(self, session: ApplicationSession, job: Job, timeout: timedelta) -> None:
        """Run the job without faults.

        Raises ApplicationError if the job fails, or InconclusiveError if the lab is too small.
        """
        self._session, self._context = session, session.context
        self._job, self._runner = job, JobRunner(session, job)
        self._resource_shortage_hints: list[str] = []
        self._baseline_run = run = self._runner.run(partial(self._await_job_exit, scale_seconds(timeout)), 0.0)
        self.baseline_result = run.program_result
        if problem := job.describe_problem(run.program_result, RunConditions.NO_FAULT):
            message = prefix_message(f"the job '{job.command}' fails without any fault: ", problem)
            if run.program_result.status is None:  # the job timed out, possibly because it was starved
                advice = f"if it needs more than {scale_seconds(timeout):g} s, raise timeout="
                raise DeadlineError(
                    append_advice(join_messages("\n", [message, *self._resource_shortage_hints]), advice)
                )
            raise ApplicationError(message)
        self._timeout_seconds = 3 * run.program_result.seconds + scale_seconds(PATIENCE_SECONDS)
        self._injector = JobFaultInjector(session, run.program_result.seconds, self._timeout_seconds)
        self._get_second_baseline_run = cache(partial(self._runner.run, lambda _: None, self._timeout_seconds))
        self._coverage = FaultCoverage()
        self._coverage.record_components(
            run.placement_history.get_peak_instance_counts(), run.placement_history.seconds_on_workers(run.end_time)
        )
        session.applications.append(self)
        self._context.cleanups.add(session.applications.pop)

    def get_search_space(self) -> SearchSpace:
        """Return where and when random faults can be injected into this job.

        A fault can target the busiest worker or any actor on a worker. It can start at any time within the job's normal
        duration.
        """
        actors = sorted(
            component.name for component in self._coverage.run_seconds_by_component if component.kind == ACTOR_KIND
        )
        targets = [BUSIEST_WORKER, *(Target.parse(f"{NODE_OF_ACTOR} {name}") for name in actors)]
        uses_shared_directory = self._runner.staged_application.has_written_shared_files
        return SearchSpace(
            targets, list(self._session.dependencies), uses_shared_directory, self.baseline_result.seconds
        )

    def check_survival(self, row: ScenarioRow, should: Sequence[JobPromise]) -> str:
        """Run the job under the faults that ``row`` specifies, and return a summary of the result.

        Raises AssertionError if the job does not survive, and InfraError if the lab fails. Raises InconclusiveError if
        the faults did not hit any of the job's tasks or actors.
        """
        self._context.rows.begin(row.faults, row.target)
        skip_if_any_fault_unsupported(self._context, row.faults)
        row = row.aim_at_actor()
        if row.faults.always_kills_head(Target(row.target)):
            problem = f"'{row.faults}' on the head would end the job's driver, which runs there"
            raise InconclusiveError(append_advice(problem, "target a worker; work.jobs resubmits a job after its head"))
        if not self._baseline_run.activity.busy_nodes:
            problem = f"'{self._job.command}' was not seen to run any task or actor on the cluster"
            advice = "it has to join the cluster by ray.init(), and keep it busy for some seconds"
            raise InconclusiveError(append_advice(problem, advice))
        checker = JobRunChecker(
            self._job, should, self._baseline_run, self._get_second_baseline_run, row.is_moment_chosen
        )
        summary = RowSummary(self._context, row, checker)
        if row.faults == NO_FAULT:
            hits = self._run_job_and_check_outcome(row, checker, FaultInjection(lambda _: row.target, 0.0))
            return summary.record(hits.run)
        run_seconds = self._baseline_run.activity.longest_active_seconds(self._baseline_run.end_time)
        row, notice_advice = fit_notice(row, run_seconds / row.times)
        if row.target != EACH_COMPONENT:
            return summary.record(self._run_with_fault_on_target(row, checker), "", *notice_advice)
        if not self._baseline_run.outcome_counts.has_gcs_counts:
            raise InfraError(
                append_advice(
                    GCS_UNREADABLE_MESSAGE,
                    f"use a supported release of Ray, or the target '{BUSIEST_WORKER}'",
                )
            )
        runs, needs_actor = [], row.faults.needs_actor
        self._coverage.can_hit = lambda component: not needs_actor or component.is_actor(row.actor)
        with self._coverage.track_scenario(self._context.rows.set_coverage):
            while component := self._coverage.take_next_target():
                runs += self._run_with_fault_on_component(row.aim_at_actor(component.name), checker, component)
            if not runs and needs_actor:
                raise make_no_actor_error(row)
            has_hit_task = any(component.kind == TASK_KIND for component in self._coverage.hit_components)
            lacks_task = self._coverage.has_changing_task_names and not has_hit_task and not needs_actor
            # The tasks have no lasting names, or every component is too short-lived to target.
            if (lacks_task or not runs) and not self._coverage.remaining_targets:
                runs.append(self._run_with_fault_on_target(replace(row, target=BUSIEST_WORKER), checker))
                if not self._coverage.hit_components:
                    problem = f"'{row.faults}' hit none of the job's tasks or actors"
                    raise InconclusiveError(append_advice(problem, "let it run longer"))
        return summary.record_slowest(runs, self._coverage.summary, *notice_advice)

    def _await_job_exit(self, timeout_seconds: float, job: RunningJob) -> None:
        deadline = Deadline(timeout_seconds)
        while (
            not deadline.has_expired()
            and job.driver.poll_progress(
                min(deadline.remaining_seconds(), scale_seconds(SHORTAGE_CHECK_INTERVAL_SECONDS))
            ).is_running
        ):
            events = job.gcs_monitor.read_events()
            if resource_shortage := describe_persistent_resource_shortage(events):
                raise InconclusiveError(
                    prefix_message(f"the job '{self._job.command}' does not fit this lab: ", resource_shortage)
                )
            resource_demands = [event.details for event in events if event.name == "demand"]
            self._resource_shortage_hints = list(filter(None, map(describe_resource_shortage, resource_demands[-1:])))

    def _run_with_fault_on_target(self, row: ScenarioRow, checker: JobRunChecker) -> JobRun:
        # A baseline with cold caches can be so slow that a later run ends within a third of its time.
        active_seconds = self._baseline_run.activity.longest_active_seconds(self._baseline_run.end_time)
        for delay_seconds in (active_seconds / 3, 0.0, 0.0):
            dependency_servers = self._session.dependencies.find_targeted(row.target)
            injection = FaultInjection(
                partial(
                    self._injector.get_target_if_busy,
                    row,
                    make_traffic_detector(dependency_servers) if dependency_servers else lambda: True,
                ),
                delay_seconds,
                self._baseline_run.training.can_resume,
            )
            hits = self._run_job_and_check_outcome(row, checker, injection)
            did_fault_miss_tasks = hits.did_tasks_outrun_faults()
            did_fault_hit_work = hits.were_targets_busy(injection.faults) and not did_fault_miss_tasks
            if did_fault_hit_work or not (injection.was_delayed or did_fault_miss_tasks):
                break
            logger.info(f"the fault, {delay_seconds:.1f} s after the work began, hit nothing; the job runs again")
        hits.check_targets_were_busy()
        if did_fault_miss_tasks:
            problem = f"'{row.faults}' interrupted no task: those on {row.target} always ended first"
            raise InconclusiveError(append_advice(problem, "let its tasks run longer"))
        if (silently_killed_actors := hits.find_unnoticed_deaths()) and not checker.has_result_check:
            raise InconclusiveError(
                append_advice(
                    f"actor {format_short_list(silently_killed_actors)} died, and no result was compared",
                    *hits.run.outcome_counts.fates.refine([describe_lost_actors(silently_killed_actors)]),
                )
            )
        return hits.run

    def _run_with_fault_on_component(
        self, row: ScenarioRow, checker: JobRunChecker, component: Component
    ) -> list[JobRun]:
        """Run the job once, and inject a fault on a worker that runs the given task or actor.

        Return ``[run]``, or an empty list if no fault was injected.
        """
        coverage = self._coverage

        def find_target(job: RunningJob) -> Target | None:
            worker = find_worker_with_most_instances(
                job.query_placement(component.kind), component, coverage.remaining_targets
            )
            return Target(worker) if worker and self._injector.has_actor_to_hit(row, Target(worker)) else None

        injection = FaultInjection(
            find_target,
            coverage.run_seconds_by_component[component]
            * FAULT_DELAY_FRACTION_BY_ATTEMPT[coverage.attempt_counts[component] - 1],
            component in find_components_after_first_checkpoint(self._baseline_run),
        )
        run = self._run_job_and_check_outcome(row, checker, injection).run
        seconds_by_component = run.placement_history.seconds_on_workers(run.end_time)
        if not injection.faults:
            logger.info(f"the job ended before the fault could meet {component}")
            if row.faults.kills_children and not injection.was_target_found:
                coverage.exclude(component)  # it had no child process during a whole run
            coverage.record_early_job_finish(component, seconds_by_component)
            return []
        coverage.record_components_moved_to_workers(seconds_by_component, self.baseline_result.seconds)
        return [run]

    def _run_job_and_check_outcome(
        self, row: ScenarioRow, checker: JobRunChecker, injection: FaultInjection
    ) -> FaultHits:
        timeout_seconds = max(
            (scale_seconds(promise.time_limit) for promise in checker.promises if promise.time_limit is not None),
            default=self._timeout_seconds + scale_seconds(LOST_NODE_PATIENCE_SECONDS if row.faults.stays_down else 0),
        )
        start_time = time.monotonic()
        run = self._runner.run(partial(self._injector.inject_when_target_busy, row, injection), timeout_seconds)
        run = replace(
            run,
            fault_times=[min(map(get_impact_time, faults)) for faults in injection.repetitions],
            is_untouched=all(fault.kind == FaultKind.DASHBOARD_KILLED.value for fault in injection.faults),
        )
        if self._context.is_supervised:
            await_healthy(self._context)
        period = start_time, time.monotonic()
        previously_hit_components = set(self._coverage.hit_components)
        hits = FaultHits(self._session, row, injection, run, self._baseline_run)
        self._coverage.hit_components |= hits.find_hit_components(self._coverage.run_seconds_by_component)
        if not injection.faults and (problem := self._job.describe_problem(run.program_result, RunConditions.NO_FAULT)):
            raise ApplicationError(
                append_advice(
                    prefix_message("this run failed before any fault was injected: ", problem), FLAKY_JOB_ADVICE
                )
            )
        was_tested = bool(injection.faults) or row.faults == NO_FAULT
        check_problem = injection.during_fault_check_error or run_check_command(
            row.check_after_recovery * was_tested, self._session.dependencies.get_environ(), AFTER_RECOVERY_LABEL
        )

        def record(results: Sequence[PromiseResult]) -> None:
            if was_tested:
                nodes = (node for fault in injection.faults for node in fault.targets)
                self._context.rows.add_injection(nodes, period, results, checker.list_figures(run))

        conditions = RowSummary(self._context, row, checker).conditions
        checker.check_run(run, timeout_seconds, conditions, check_problem, record)
        if was_tested:
            self._runner.staged_application.check_shared_directory_was_used(row.faults)
        unnoticed = {Component(ACTOR_KIND, name) for name in hits.find_unnoticed_deaths()}
        if checker.has_result_check:
            unnoticed -= {Component(ACTOR_KIND, actor.name) for actor in run.outcome_counts.fates.dead_busy_actors}
            # An actor that pulls its work from outside Ray looks idle. The last attempt kills it as soon as it exists.
            last_attempt = len(FAULT_DELAY_FRACTION_BY_ATTEMPT)
            unnoticed = {actor for actor in unnoticed if self._coverage.attempt_counts[actor] < last_attempt}
        self._coverage.unnoticed_deaths |= unnoticed
        self._coverage.library_actors |= {
            Component(ACTOR_KIND, actor.name) for actor in run.outcome_counts.fates.actors if actor.library
        }
        self._coverage.hit_components -= unnoticed - previously_hit_components
        if injection.faults and row.times > 1:
            hits.check_repetitions()
        return hits
