"""Run a user's job once without faults, and then again under each fault scenario."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import cache, partial

from robot.api import logger

from sage_cli.waiting import Deadline, poll
from sage_lab.faults import FaultKind
from sage_results.recording import recording
from sage_results.recording.advice import append_advice, join_messages, prefix_message
from sage_results.recording.progress import KEYWORD_PROGRESS_PREFIX
from sage_results.recording.verdict import (
    ApplicationError,
    DeadlineError,
    InconclusiveError,
    InfraError,
)
from SageLibrary.application.advice import (
    KEEPALIVE_ENV_VAR,
    RAY_DEFAULT_KEEPALIVE_MS,
    RunConditions,
    describe_lost_actors,
)
from SageLibrary.application.command_check import AFTER_RECOVERY_LABEL, DURING_FAULT_LABEL, run_check_command
from SageLibrary.application.components import (
    ACTOR_KIND,
    TASK_KIND,
    Component,
    find_worker_with_most_instances,
    format_short_list,
)
from SageLibrary.application.coverage import FaultCoverage
from SageLibrary.application.jobs.eviction import drop_components_that_ended, fit_notice, get_impact_time
from SageLibrary.application.jobs.losses import GCS_UNREADABLE_MESSAGE
from SageLibrary.application.jobs.promise import JobPromise
from SageLibrary.application.jobs.runner import JobRunner, RunningJob
from SageLibrary.application.jobs.verdict import JobRun, JobRunChecker
from SageLibrary.application.shortage import describe_persistent_resource_shortage, describe_resource_shortage
from SageLibrary.application.spec.job import Job
from SageLibrary.application.staging import list_cluster_nodes
from SageLibrary.arguments.faults import ACTOR_FAULTS, NO_FAULT, POWER_LOSS_FAULTS
from SageLibrary.arguments.moment import NO_DELAY
from SageLibrary.arguments.row import ScenarioRow
from SageLibrary.arguments.target import ACTOR as NODE_OF_ACTOR
from SageLibrary.arguments.target import EACH_COMPONENT, NoSuchNodeError, Target
from SageLibrary.context import Context
from SageLibrary.steps.dependencies import (
    get_dependency_environ,
    get_targeted_dependencies,
    make_no_dependency_traffic_error,
    make_traffic_detector,
)
from SageLibrary.steps.faults import has_actor_to_hit, inject_and_heal, skip_if_any_fault_unsupported
from SageLibrary.steps.health import await_all_reported_running, await_healthy
from SageLibrary.steps.moments import TriggerWaiter
from SageLibrary.stress.search_space import STORAGE_FAULTS, SearchSpace
from SageLibrary.waiting import scale_seconds
from SageLibrary.work.promise_results import PromiseResult, format_promise_lines

LONGEST = timedelta(minutes=10)
PATIENCE_SECONDS = 90.0
"""A job's timeout under a fault is three times its duration without faults, plus this margin."""
LOST_NODE_PATIENCE_SECONDS = 180.0
"""The further margin for a node that never returns, whose tasks wait for up to two keepalive timeouts."""
ACTIVITY_LOOKBACK_SECONDS = 0.2
"""Work that was observed at most this many seconds before a fault counts as hit by the fault."""
TARGET_POLL_INTERVAL_SECONDS = 0.2
SHORTAGE_CHECK_INTERVAL_SECONDS = 2.0
FAULT_DELAY_FRACTION_BY_ATTEMPT = (0.33, 0.15, 0.0)
"""How long to delay the fault on each successive attempt, as a fraction of the targeted component's lifetime."""
FLAKY_JOB_ADVICE = (
    "the job has to be repeatable: look for random failures, and for files that an earlier run left on the nodes"
)
BUSIEST_WORKER = Target("the busiest worker")
TASK_KILLING_FAULTS = ("power cut", "lost for good", "raylet killed", "worker process killed", "actor killed")


@dataclass
class _FaultInjection:
    """Specifies where and when to inject faults during one run of a job, and records what was injected.

    ``find_target`` returns None until the job has a task or actor running on the fault's target. It then returns that
    target. The faults are injected ``delay_seconds`` seconds after the target is found.
    """

    find_target: Callable[[RunningJob], Target | None]
    delay_seconds: float
    awaits_checkpoint: bool = False
    was_delayed: bool = False
    was_target_found: bool = False
    faults: list[recording.Fault] = field(default_factory=list)
    during_fault_check_error: str = ""
    repetitions: list[list[recording.Fault]] = field(default_factory=list)
    """The same faults, grouped by the repetition that injected them."""


def _took_effect_too_late(fault: recording.Fault, run: JobRun) -> bool:
    """Return whether a fault, such as a filling disk, reached its full effect after the job's work ended.

    A fault that kills is exempt: it ends the work itself, and Ray's records show whether it did.

    Ray moves work away from a node that is running out of memory, so an idle target does not mean that the job is done.
    The work on all nodes is therefore considered.
    """
    if fault.kind in TASK_KILLING_FAULTS or fault.effective is None:
        return False
    start_time = fault.effective - scale_seconds(ACTIVITY_LOOKBACK_SECONDS)
    return not run.activity.was_busy(run.activity.busy_spans_by_node, start_time, math.inf)


def _find_components_at_injection(fault: recording.Fault, run: JobRun) -> set[Component]:
    components = run.placement_history.find_components_on_nodes_during(
        fault.targets, fault.injected - scale_seconds(ACTIVITY_LOOKBACK_SECONDS), fault.injected
    )
    return drop_components_that_ended(components, fault, run)


def _find_components_after_first_checkpoint(run: JobRun) -> set[Component]:
    """Return the components whose fault can wait for a checkpoint, unlike a task that prepares the data."""
    if not run.training.can_resume:
        return set()
    saved_at = min(report.at for attempt in run.training.attempts for report in attempt if report.has_checkpoint)
    return run.placement_history.find_components_on_nodes_during(run.activity.busy_nodes, saved_at, math.inf)


def _make_no_actor_error(row: ScenarioRow) -> InconclusiveError:
    problem = f"'{row.faults}' found nothing to kill in {row.actor or 'any actor of the job'}"
    return InconclusiveError(append_advice(problem, "target an actor that has such a process for some seconds"))


class SubmittedJob:
    """A submitted job. Its first run has no faults, and is the baseline for the later runs."""

    def __init__(self, context: Context, job: Job, timeout: timedelta) -> None:
        """Run the job without faults.

        Raises ApplicationError if the job fails, or InconclusiveError if the lab is too small.
        """
        self._context, self._job, self._runner = context, job, JobRunner(context, job)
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
        self._get_second_baseline_run = cache(partial(self._runner.run, lambda _: None, self._timeout_seconds))
        self._coverage = FaultCoverage()
        self._coverage.record_components(
            run.placement_history.get_peak_instance_counts(), run.placement_history.seconds_on_workers(run.end_time)
        )
        context.applications.append(self)
        context.cleanups.add(context.applications.pop)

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
            targets, list(self._context.dependencies), uses_shared_directory, self.baseline_result.seconds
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
        if row.faults == NO_FAULT:
            return self._summarize(
                checker, self._run_job_and_check_outcome(row, checker, _FaultInjection(lambda _: row.target, 0.0))
            )
        run_seconds = self._baseline_run.activity.longest_active_seconds(self._baseline_run.end_time)
        row, notice_advice = fit_notice(row, run_seconds / row.times)
        if row.target != EACH_COMPONENT:
            return self._summarize(checker, self._run_with_fault_on_target(row, checker), "", *notice_advice)
        if not self._baseline_run.outcome_counts.has_gcs_counts:
            raise InfraError(
                append_advice(
                    GCS_UNREADABLE_MESSAGE,
                    f"use a supported release of Ray, or the target '{BUSIEST_WORKER}'",
                )
            )
        runs, needs_actor = [], not ACTOR_FAULTS.isdisjoint(row.faults.names)
        self._coverage.can_hit = lambda component: not needs_actor or component.is_actor(row.actor)
        with self._coverage.track_scenario(self._context.rows.set_coverage):
            while component := self._coverage.take_next_target():
                runs += self._run_with_fault_on_component(row.aim_at_actor(component.name), checker, component)
            if not runs and needs_actor:
                raise _make_no_actor_error(row)
            if not runs and not self._coverage.remaining_targets:  # every component is too short-lived to target
                runs.append(self._run_with_fault_on_target(replace(row, target=BUSIEST_WORKER), checker))
                if not self._coverage.hit_components:
                    problem = f"'{row.faults}' hit none of the job's tasks or actors"
                    raise InconclusiveError(append_advice(problem, "let it run longer"))
        baseline_counts = self._baseline_run.outcome_counts
        hints = [
            *notice_advice,
            *(hint for run in runs for hint in run.outcome_counts.advise_on_dead_actors(baseline_counts)),
        ]
        if {"power cut", "lost for good"}.intersection(
            row.faults.names
        ) and self._grpc_keepalive_ms != RAY_DEFAULT_KEEPALIVE_MS:
            keepalive_setting = f"{KEEPALIVE_ENV_VAR}={self._grpc_keepalive_ms} (or cluster.keepalive)"
            hints.append(f"set {keepalive_setting} on your nodes too: by default, Ray can wait 5 minutes here")
        slowest_run = max(
            runs, key=lambda run: (bool(checker.find_resumption(run).restarts), run.program_result.seconds)
        )
        return self._summarize(checker, slowest_run, self._coverage.summary, *hints)

    def _summarize(self, checker: JobRunChecker, run: JobRun, coverage: str = "", *advice: str) -> str:
        """Record the summary of a row that passed, and return its message."""
        summary = checker.summarize_run(run)
        actor_advice = run.outcome_counts.advise_on_dead_actors(self._baseline_run.outcome_counts)
        advice = tuple(dict.fromkeys([*checker.find_resumption(run).advice, *actor_advice, *advice]))
        self._context.rows.summarize(summary, *advice)
        return append_advice(summary + format_promise_lines(checker.evaluate_run(run)) + coverage, *advice)

    @property
    def _grpc_keepalive_ms(self) -> str:
        config = self._context.cluster.config
        head_environ = config.get("head.env") or {}
        if KEEPALIVE_ENV_VAR not in head_environ and (keepalive_seconds := config.get("cluster.keepalive")):
            return str(1000 * int(keepalive_seconds))
        environ = {**head_environ, **self._job.sources.environment}
        return str(environ.get(KEEPALIVE_ENV_VAR, RAY_DEFAULT_KEEPALIVE_MS))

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
            dependency_servers = get_targeted_dependencies(self._context, row.target)
            injection = _FaultInjection(
                partial(
                    self._get_target_if_busy,
                    row,
                    make_traffic_detector(dependency_servers) if dependency_servers else lambda: True,
                ),
                delay_seconds,
                self._baseline_run.training.can_resume,
            )
            run = self._run_job_and_check_outcome(row, checker, injection)
            did_fault_miss_tasks = self._did_tasks_outrun_faults(injection, run)
            did_fault_hit_work = self._were_targets_busy_at_injection(injection, run) and not did_fault_miss_tasks
            if did_fault_hit_work or not (injection.was_delayed or did_fault_miss_tasks):
                break
            logger.info(f"the fault, {delay_seconds:.1f} s after the work began, hit nothing; the job runs again")
        self._check_targets_were_busy(row, injection, run)
        if did_fault_miss_tasks:
            problem = f"'{row.faults}' interrupted no task: those on {row.target} always ended first"
            raise InconclusiveError(append_advice(problem, "let its tasks run longer"))
        if (silently_killed_actors := self._find_unnoticed_deaths(injection, run)) and not checker.has_result_check:
            raise InconclusiveError(
                append_advice(
                    f"actor {format_short_list(silently_killed_actors)} died, and no result was compared",
                    *run.outcome_counts.fates.refine([describe_lost_actors(silently_killed_actors)]),
                )
            )
        return run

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
            return Target(worker) if worker and self._has_actor_to_hit(row, Target(worker)) else None

        injection = _FaultInjection(
            find_target,
            coverage.run_seconds_by_component[component]
            * FAULT_DELAY_FRACTION_BY_ATTEMPT[coverage.attempt_counts[component] - 1],
            component in _find_components_after_first_checkpoint(self._baseline_run),
        )
        run = self._run_job_and_check_outcome(row, checker, injection)
        seconds_by_component = run.placement_history.seconds_on_workers(run.end_time)
        if not injection.faults:
            if FaultKind.CHILD_PROCESSES_KILLED in row.faults.names and not injection.was_target_found:
                coverage.exclude(component)  # it had no child process during a whole run
            coverage.record_early_job_finish(component, seconds_by_component)
            return []
        coverage.record_components_moved_to_workers(seconds_by_component, self.baseline_result.seconds)
        return [run]

    def _run_job_and_check_outcome(
        self, row: ScenarioRow, checker: JobRunChecker, injection: _FaultInjection
    ) -> JobRun:
        timeout_seconds = max(
            (scale_seconds(promise.time_limit) for promise in checker.promises if promise.time_limit is not None),
            default=self._timeout_seconds
            + scale_seconds(LOST_NODE_PATIENCE_SECONDS) * (FaultKind.LOST_FOR_GOOD in row.faults.names),
        )
        start_time = time.monotonic()
        run = self._runner.run(partial(self._inject_faults_when_target_busy, row, injection), timeout_seconds)
        run = replace(run, fault_times=[min(map(get_impact_time, faults)) for faults in injection.repetitions])
        if self._context.is_supervised:
            await_healthy(self._context)
        period = start_time, time.monotonic()
        previously_hit_components = set(self._coverage.hit_components)
        for fault in injection.faults:
            if fault.kind in ACTOR_FAULTS:
                components = _find_components_at_injection(fault, run)
                self._coverage.hit_components |= {one for one in components if one.is_actor(row.actor)}
            elif not _took_effect_too_late(fault, run):
                missed_tasks = self._find_tasks_missed_by_fault(fault, run)
                self._coverage.hit_components |= _find_components_at_injection(fault, run) - missed_tasks
                # A task can also start between the injection and the death of its worker.
                self._coverage.hit_components |= (
                    self._find_interrupted_tasks(run) & self._coverage.run_seconds_by_component.keys()
                )
        if not injection.faults and (problem := self._job.describe_problem(run.program_result, RunConditions.NO_FAULT)):
            raise ApplicationError(
                append_advice(
                    prefix_message("this run failed before any fault was injected: ", problem), FLAKY_JOB_ADVICE
                )
            )
        was_tested = bool(injection.faults) or row.faults == NO_FAULT
        check_problem = injection.during_fault_check_error or run_check_command(
            row.check_after_recovery * was_tested, get_dependency_environ(self._context), AFTER_RECOVERY_LABEL
        )

        def record(results: Sequence[PromiseResult]) -> None:
            if was_tested:
                nodes = (node for fault in injection.faults for node in fault.targets)
                self._context.rows.add_injection(nodes, period, results, checker.list_figures(run))

        checker.check_run(run, timeout_seconds, self._get_run_conditions(row), check_problem, record)
        if was_tested:
            self._runner.staged_application.check_shared_directory_was_used(row.faults)
        unnoticed = {Component(ACTOR_KIND, name) for name in self._find_unnoticed_deaths(injection, run)}
        if checker.has_result_check:
            unnoticed -= {Component(ACTOR_KIND, actor.name) for actor in run.outcome_counts.fates.dead_busy_actors}
            # An actor that pulls its work from outside Ray looks idle. The last attempt kills it as soon as it exists.
            last_attempt = len(FAULT_DELAY_FRACTION_BY_ATTEMPT)
            unnoticed = {actor for actor in unnoticed if self._coverage.attempt_counts[actor] < last_attempt}
        self._coverage.unnoticed_deaths |= unnoticed
        self._coverage.hit_components -= unnoticed - previously_hit_components
        if injection.faults and row.times > 1:
            self._check_repetitions(row, injection, run)
        return run

    def _find_unnoticed_deaths(self, injection: _FaultInjection, run: JobRun) -> set[str]:
        """Return the classes of the actors that died for good while they were idle, and were never called again."""
        return run.outcome_counts.find_unnoticed_actor_deaths(self._baseline_run.outcome_counts).difference(
            *(run.activity.find_actors_in_a_call(fault.targets, fault.injected) for fault in injection.faults)
        )

    def _check_repetitions(self, row: ScenarioRow, injection: _FaultInjection, run: JobRun) -> None:
        hits = sum(
            self._were_targets_busy_at_injection(replace(injection, faults=faults), run)
            for faults in injection.repetitions
        )
        if hits < row.times:
            problem = f"'{row.faults}' met the job's work on {row.target} only {hits} of {row.times} times"
            advice = f"let it run longer, lower times=, or follow its work with the target '{BUSIEST_WORKER}'"
            raise InconclusiveError(append_advice(problem, advice))

    def _did_tasks_outrun_faults(self, injection: _FaultInjection, run: JobRun) -> bool:
        """Return whether the faults' targets ran only tasks, and all of them ended before they could be killed."""
        return (
            bool(injection.faults)
            and not self._find_interrupted_tasks(run)
            and all(
                (missed_tasks := self._find_tasks_missed_by_fault(fault, run))
                and missed_tasks == _find_components_at_injection(fault, run)
                for fault in injection.faults
            )
        )

    def _find_tasks_missed_by_fault(self, fault: recording.Fault, run: JobRun) -> set[Component]:
        """Return the tasks that were seen on the fault's targets, but ended before the fault could kill them."""
        if fault.kind not in TASK_KILLING_FAULTS:
            return set()
        return {
            component
            for component in _find_components_at_injection(fault, run)
            if component.kind == TASK_KIND
            and run.outcome_counts.was_task_unaffected(component.name, self._baseline_run.outcome_counts)
        }

    def _find_interrupted_tasks(self, run: JobRun) -> set[Component]:
        task_names = run.outcome_counts.find_interrupted_tasks(self._baseline_run.outcome_counts)
        return {Component(TASK_KIND, name) for name in task_names}

    def _get_run_conditions(self, row: ScenarioRow) -> RunConditions:
        if any(name in STORAGE_FAULTS for name in row.faults.names):
            return RunConditions.STORAGE_FAULT
        has_slow_failover = self._grpc_keepalive_ms == RAY_DEFAULT_KEEPALIVE_MS and POWER_LOSS_FAULTS.intersection(
            row.faults.names
        )
        return RunConditions.SLOW_FAILOVER if has_slow_failover else RunConditions.FAULT

    def _inject_faults_when_target_busy(self, row: ScenarioRow, injection: _FaultInjection, job: RunningJob) -> None:
        """Inject the faults ``row.times`` times, or until the job ends. The nodes are repaired in between."""
        since = -math.inf
        while faults := self._inject_once(row, injection, job, since):
            since = time.monotonic()
            injection.faults += faults
            injection.repetitions.append(faults)
            targets = {node for fault in faults for node in fault.targets}
            job.activity_monitor.restart_dead_samplers(
                node.name for node in list_cluster_nodes(self._context) if node.name in targets
            )
            if len(injection.repetitions) == row.times:
                return
            if self._context.is_supervised:
                await_all_reported_running(self._context)
            row = replace(row, concurrent_operation="", trigger=NO_DELAY)

    def _inject_once(
        self, row: ScenarioRow, injection: _FaultInjection, job: RunningJob, since: float
    ) -> list[recording.Fault]:
        """Wait until the job is running work on the target nodes, and then inject and heal the faults.

        By default, the job first runs on the target for its share of ``injection.delay_seconds``, and training saves a
        checkpoint after ``since``. If ``row`` has a trigger or a concurrent operation, the injection waits for
        ``row.trigger`` instead.
        """
        needs_checkpoint = injection.awaits_checkpoint and not row.is_moment_chosen

        def is_ready(target: Target) -> bool:
            if not needs_checkpoint and not injection.faults:
                return True
            parts = (part for _, part in row.faults.pair_with_targets(target))
            nodes = self._find_affected_nodes([node for part in parts for node in part.nodes(self._context.lab.nodes)])
            if needs_checkpoint and not job.has_checkpoint_for(nodes, since):
                return False
            return any(map(job.read_process_titles, nodes))  # the GCS may still list the victims of the last fault

        def run_check_during_fault() -> None:
            injection.during_fault_check_error = injection.during_fault_check_error or run_check_command(
                row.check_during_fault, get_dependency_environ(self._context), DURING_FAULT_LABEL
            )

        if injection.delay_seconds and not row.is_moment_chosen and self._await_busy_target(job, injection):
            injection.was_delayed = True
            poll(
                partial(job.driver.read_file, "status"),
                Deadline(injection.delay_seconds / row.times),
                interval_seconds=scale_seconds(2 * TARGET_POLL_INTERVAL_SECONDS),
            )
            injection.find_target(job)  # discards the dependency traffic that occurred during the delay
        with TriggerWaiter(self._context).wait_for_trigger(
            row.concurrent_operation, row.trigger, extra_timeout_seconds=self.baseline_result.seconds
        ):
            if target := self._await_busy_target(job, injection, is_ready):
                fault_target_text = "" if row.faults == NO_FAULT else f", with the fault on {target}"
                logger.info(f"{KEYWORD_PROGRESS_PREFIX}running the job{fault_target_text}")
                return inject_and_heal(
                    self._context, row.faults, target, row.fault_duration, row.options, run_check_during_fault
                )
        return []

    def _await_busy_target(
        self, job: RunningJob, injection: _FaultInjection, is_ready: Callable[[Target], bool] = lambda _: True
    ) -> Target | None:
        """Wait until the job is running work on a fault target, and return that target.

        Return None if the job ends or the timeout expires first.
        """

        def find_ready_target() -> Target | None:
            target = injection.find_target(job)
            injection.was_target_found |= bool(target)
            return target if target and is_ready(target) else None

        target = poll(
            lambda: find_ready_target() or bool(job.driver.read_file("status")),
            Deadline(self._timeout_seconds),
            interval_seconds=scale_seconds(TARGET_POLL_INTERVAL_SECONDS),
        )
        return target if isinstance(target, Target) else None

    def _get_target_if_busy(
        self, row: ScenarioRow, has_dependency_traffic: Callable[[], bool], job: RunningJob
    ) -> Target | None:
        """Return ``row.target``, resolved to nodes, if the job is using it right now. Otherwise, return None."""
        nodes = self._context.lab.nodes
        try:
            target = row.target.resolved(nodes)
        except NoSuchNodeError:  # an actor that has not started yet
            return None
        affected_nodes_per_fault = [
            self._find_affected_nodes(part.nodes(nodes)) for _, part in row.faults.pair_with_targets(target)
        ]
        return (
            target
            if has_dependency_traffic()
            and self._has_actor_to_hit(row, target)
            and all(any(map(job.read_process_titles, part)) for part in affected_nodes_per_fault)
            else None
        )

    def _has_actor_to_hit(self, row: ScenarioRow, target: Target) -> bool:
        return all(
            has_actor_to_hit(self._context, row.faults, node, row.actor)
            for name, part in row.faults.pair_with_targets(target)
            if name in ACTOR_FAULTS
            for node in part.nodes(self._context.lab.nodes)
        )

    def _find_affected_nodes(self, targets: Sequence[str]) -> Sequence[str]:
        """Return the nodes that a fault on ``targets`` affects.

        A fault on the head or on a dependency server affects every node of the cluster.
        """
        head_and_dependency_nodes = {"head", *(server.node.name for server in self._context.dependencies.values())}
        return (
            [node.name for node in list_cluster_nodes(self._context)]
            if head_and_dependency_nodes.intersection(targets)
            else targets
        )

    def _were_targets_busy_at_injection(self, injection: _FaultInjection, run: JobRun) -> bool:
        return bool(injection.faults) and all(
            run.activity.was_busy(
                self._find_affected_nodes(fault.targets),
                fault.injected - scale_seconds(ACTIVITY_LOOKBACK_SECONDS),
                fault.injected,
            )
            and not _took_effect_too_late(fault, run)
            and (fault.kind != FaultKind.EVICTED or _find_components_at_injection(fault, run))
            for fault in injection.faults
        )

    def _check_targets_were_busy(self, row: ScenarioRow, injection: _FaultInjection, run: JobRun) -> None:
        if not injection.faults and (dependency_servers := get_targeted_dependencies(self._context, row.target)):
            raise make_no_dependency_traffic_error(dependency_servers[0])
        if not injection.faults and row.faults.hits_one_actor and not injection.was_target_found:
            raise _make_no_actor_error(row)
        if not injection.faults:
            work = "a checkpoint and work" if injection.awaits_checkpoint and not row.is_moment_chosen else "work"
            raise InconclusiveError(
                f"the job ended before it had {work} on {row.target}, so '{row.faults}' was not injected; "
                f"it had work on {', '.join(run.activity.busy_nodes) or 'no node'}: target that, or let it run longer"
            )
        for fault in injection.faults:
            if fault.effective is not None and _took_effect_too_late(fault, run):
                seconds_to_full_effect = fault.effective - fault.injected
                problem = (
                    f"'{fault.kind}' took {seconds_to_full_effect:.1f} s to reach its full effect, "
                    "and the job's work had ended"
                )
                raise InconclusiveError(append_advice(problem, "let it run longer"))
        if not self._were_targets_busy_at_injection(injection, run):
            targets = format_short_list({node for fault in injection.faults for node in fault.targets})
            problem = f"the job had no work on {targets} any more when '{row.faults}' was injected"
            raise InconclusiveError(append_advice(problem, "let it run longer"))
