"""Runs a user's job without faults, and again for each row of faults."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from pathlib import Path, PurePosixPath

from robot.api import logger

from sage_cli.waiting import Deadline
from sage_results.recording import recording
from sage_results.recording.verdict import ApplicationError, InconclusiveError, WrongResultError
from sage_results.report.log import links
from SageLibrary.application.activity import Activity, ActivityWatch
from SageLibrary.application.job import Job
from SageLibrary.application.job_promise import (
    SAME_OUTPUT,
    JobPromise,
    output_difference,
    own_output,
    result_differences,
)
from SageLibrary.application.sources import SHARED
from SageLibrary.arguments.moment import Moment
from SageLibrary.arguments.row import Row
from SageLibrary.arguments.target import NoSuchNodeError, Target
from SageLibrary.context import Context
from SageLibrary.ray_processes import working_processes
from SageLibrary.steps.faults import disturb, need_faults
from SageLibrary.steps.health import await_healthy
from SageLibrary.steps.moments import Moments
from SageLibrary.steps.staging import Stage, await_cluster, members
from SageLibrary.waiting import scaled
from SageLibrary.work.driver import Driver, Ended

LONGEST = timedelta(minutes=10)
PATIENCE_SECONDS = 90.0
"""Under a fault, a job may take this much longer than three times its time without faults."""
JUST_BEFORE_SECONDS = 0.2
"""Work that was seen this shortly before a fault was hit by it."""
POLL_SECONDS = 0.1


@dataclass
class _Injection:
    """The faults of one run. They wait for work on their targets, and then for ``delay`` more seconds."""

    delay: float
    was_delayed: bool = False
    faults: list[recording.Fault] = field(default_factory=list)


class SubmittedJob:
    """A job whose run without faults is the baseline for all others."""

    def __init__(self, context: Context, job: Job, timeout: timedelta) -> None:
        """Run it without faults. Raises ApplicationError when it does not end as it should."""
        self._context, self._job = context, job
        self._of_others: dict[str, set[str]] = {}
        uses = " ".join([job.command, *job.results, *job.sources.environment.values()])
        self._stage = Stage(context, job.sources, needs_shared_directory=SHARED in uses)
        self.baseline, self._activity = self._run(lambda _: None, scaled(timeout))
        self._stretch = self._activity.longest_stretch(time.monotonic())
        if problem := job.problem_of(self.baseline):
            # A job that only took too long may have been starved.
            kind = AssertionError if self.baseline.status is None else ApplicationError
            raise kind(f"the job '{job.command}' fails without any fault: {problem}")

    def survive(self, row: Row, should: Sequence[JobPromise]) -> str:
        """Run it again under a row's faults, and return in words how it went.

        Raises AssertionError, or InconclusiveError when the faults met none of its work.
        """
        need_faults(self._context, row.faults)
        if not self._activity.busy_nodes:
            raise InconclusiveError(
                f"'{self._job.command}' was not seen to run any task or actor on the cluster, so no fault can meet it; "
                "it has to join the cluster by ray.init(), and keep it busy for some seconds"
            )
        allowed = [scaled(promise.within) for promise in should if promise.within is not None]
        limit = max(allowed, default=3 * self.baseline.seconds + scaled(PATIENCE_SECONDS))
        # A baseline with cold caches can be so slow that a later run ends within a third of its time.
        for injection in (_Injection(delay=self._stretch / 3), _Injection(delay=0.0)):
            ended, activity = self._run(partial(self._disturb, row, injection), limit)
            if self._context.is_supervised:
                await_healthy(self._context)
            self._judge(ended, should, limit)
            if injection.faults or not injection.was_delayed:
                break
            logger.info(f"the job ended while the fault waited {injection.delay:.1f} s; the next run does not wait")
        self._check_that_work_was_hit(row, injection.faults, activity)
        is_compared = self._job.expect or self._job.results or JobPromise(SAME_OUTPUT) in should
        how = "finished correctly" if is_compared else f"ended with status {ended.status} (no result was compared)"
        ratio = ended.seconds / max(self.baseline.seconds, POLL_SECONDS)
        return f"{how} in {ended.seconds:.1f} s, {ratio:.1f} times as long as without faults"

    def _run(self, meanwhile: Callable[[Driver], object], seconds: float) -> tuple[Ended, Activity]:
        context = self._context
        await_cluster(context)
        self._of_others = {node.name: working_processes(node) for node in members(context)}
        watch = ActivityWatch(context.lab, [node.name for node in members(context)])
        try:
            driver = self._stage.launch(self._job.command)
            patterns = [self._stage.expanded(pattern) for pattern in self._job.results]
            try:
                meanwhile(driver)
            except BaseException:
                driver.wait(0)
                raise
            ended = driver.wait(seconds, patterns)
        finally:
            activity = watch.end()
        ended = replace(
            ended, results={name: ended.results[one] for name, one in zip(self._job.results, patterns, strict=True)}
        )
        self._keep(ended)
        return ended, activity

    def _disturb(self, row: Row, injection: _Injection, driver: Driver) -> None:
        """Inject when the targets have work: after the injection's delay, unless the row names a moment."""
        if injection.delay and not row.during and row.when == Moment() and self._await_work(driver, row):
            injection.was_delayed = True
            driver.watch(injection.delay)
        with Moments(self._context).during(row.during, row.when):
            if target := self._await_work(driver, row):
                injection.faults += disturb(self._context, row.faults, target, row.lasting, row.options)

    def _await_work(self, driver: Driver, row: Row) -> Target | None:
        """The row's target by name, as soon as each fault would meet work there; None when the job ends first."""
        lab = self._context.lab
        deadline = Deadline(3 * self.baseline.seconds + scaled(PATIENCE_SECONDS))
        while not deadline.passed():
            try:
                target = row.target.resolved(lab.nodes)
            except NoSuchNodeError:  # an actor that has not started yet
                target = None
            parts = (
                [self._affected(part.nodes(lab.nodes)) for _, part in row.faults.paired_with(target)] if target else []
            )
            if parts and all(any(map(self._has_work_on, nodes)) for nodes in parts):
                return target
            if not driver.watch(scaled(POLL_SECONDS)).is_running:
                break
        return None

    def _has_work_on(self, node: str) -> bool:
        return bool(working_processes(self._context.lab.node(node)) - self._of_others.get(node, set()))

    def _affected(self, targets: Sequence[str]) -> Sequence[str]:
        """The nodes whose work a fault on these targets meets: the job's driver and the GCS are on the head."""
        return [node.name for node in members(self._context)] if "head" in targets else targets

    def _judge(self, ended: Ended, should: Sequence[JobPromise], limit: float) -> None:
        problem = self._job.problem_of(ended)
        if ended.status is None:
            raise AssertionError(f"{limit:.0f} s after the fault {problem}")
        wrong = [problem] if problem else list(result_differences(self.baseline, ended))
        if not problem and JobPromise(SAME_OUTPUT) in should:
            wrong += filter(None, [output_difference(self.baseline, ended)])
        if wrong:
            raise WrongResultError(f"after {ended.seconds:.0f} s {'; '.join(wrong)}")
        for most in (scaled(promise.within) for promise in should if promise.within is not None):
            if ended.seconds > most:
                raise AssertionError(f"the job took {ended.seconds:.1f} s, should be {most:g} s at most")
        if JobPromise(SAME_OUTPUT) in should and not own_output(ended):
            raise InconclusiveError(f"'{SAME_OUTPUT}' has nothing to compare: the job printed nothing")

    def _check_that_work_was_hit(self, row: Row, happened: Sequence[recording.Fault], activity: Activity) -> None:
        if not happened:
            raise InconclusiveError(
                f"the job ended before it had work on {row.target}, so '{row.faults}' was not injected; "
                f"it had work on {', '.join(activity.busy_nodes) or 'no node'}: target that, or let it run longer"
            )
        for fault in happened:
            since = fault.injected - scaled(JUST_BEFORE_SECONDS)
            if not activity.was_busy(self._affected(fault.targets), since, fault.injected):
                raise InconclusiveError(
                    f"the job had no work on {', '.join(fault.targets)} any more when '{fault.kind}' was injected; "
                    "let it run longer"
                )

    def _keep(self, ended: Ended) -> None:
        """Save the output and the result files of a run, and link them in the log."""
        output = ended.output + ended.errors
        self._context.application_logs.job_output = output
        self._context.timeline.record_output(f"job {self._job.command}", output)
        jobs = self._context.results() / "jobs"
        directory = jobs / f"{len(list(jobs.glob('*'))) + 1:03d}"
        files = {"stdout.txt": ended.output.encode(), "stderr.txt": ended.errors.encode()}
        for found in ended.results.values():
            files |= {f"results/{self._relative(name)}": data for name, data in found.items()}
        for name, data in files.items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_bytes(data)
        shown = {name: f"jobs/{directory.name}/{name}" for name in list(files)[:12]}
        logger.info(links(f"status {ended.status} after {ended.seconds:.1f} s", shown), html=True)

    def _relative(self, name: str) -> Path:
        """A result file's path below the directory of its run, whatever path the node has given it."""
        parts = PurePosixPath(name.removeprefix(self._stage.expanded(f"${SHARED}"))).parts
        return Path(*(part for part in parts if part not in {"/", ".."}))
