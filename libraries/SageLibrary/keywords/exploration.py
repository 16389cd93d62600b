"""A keyword that searches for a combination of faults that breaks a workload, then reduces it to a minimal case."""

from __future__ import annotations

import json
import math
import random
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, replace
from datetime import timedelta
from itertools import count, islice

from robot.api import logger
from robot.api.deco import keyword
from robot.errors import ExecutionFailed  # type: ignore[import-untyped]  # it has no type hints

from sage_apps.judge.promise import Promise
from sage_apps.search.loop import ScenarioAttempt, ScenarioSearch
from sage_apps.search.schedule import FaultSchedule, generate_random_schedule, generate_simpler_schedules
from sage_apps.workloads.runner import WorkloadRunner
from sage_cli.waiting import Deadline
from sage_harness.blame import make_operation_error
from sage_harness.seed import choose_seed
from sage_harness.steps.faults import inject_on_nodes
from sage_harness.vocabulary.workload import Workload
from sage_lab.faults import FaultKind, FaultNotEffectiveError, heal_all, kind_of
from sage_results.recording.verdict import InconclusiveError, Outcome
from SageLibrary.component import ApplicationComponent
from SageLibrary.tags import make_fault_tags

RERUNS_PER_FAULT_SCHEDULE = 3
"""The number of times that a fault schedule must pass before it is considered harmless."""
FAULT_FREE_RUN_SECONDS = 5.0
"""The duration of a control run without faults."""
SCHEDULE_HISTORY_FILE_NAME = "explored.jsonl"
FAILS_WITHOUT_FAULTS_MESSAGE = "the workload also failed without faults; relax the promises or reduce the load"


def _format_steps(schedule: FaultSchedule, promises: tuple[Promise, ...]) -> str:
    return schedule.to_robot_steps(list(map(str, promises)))


class ExplorationKeywords(ApplicationComponent):
    """Exploration."""

    @keyword(tags=make_fault_tags("faults at random"))
    def work_should_survive_random_faults(self, lasting: timedelta, seed: str = "", *should: Promise) -> None:
        """Runs random combinations of workloads and faults. ``lasting`` is how long to keep trying.

        Each run is checked as in `Workload Should Keep Its Promises`. At the first violation, the keyword fails and
        prints a minimal reproduction as Robot steps.

        A run is skipped if the lab does not support its faults, or if they hit no work. A failed run is ignored if the
        workload also fails without faults, which suggests an overloaded machine. The test is inconclusive if all runs,
        or eight in a row, are skipped or ignored.

        To resume a search, rerun it with the same ``seed`` and output directory.

        | Work Should Survive Random Faults | 30 minutes | 4711 | lose nothing | fail as documented |
        """
        seed_value, deadline = choose_seed(seed), Deadline(lasting.total_seconds())
        earlier_count = self._count_explored_schedules(seed_value)
        numbers, skip_reasons = count(earlier_count + 1), list[str]()

        def record(schedule: FaultSchedule, harm: str = "", alone: str = "", skipped: str = "") -> None:
            entry = {"seed": seed_value, "number": next(numbers), "harm": harm, "alone": alone, "skipped": skipped}
            with (self.context.get_results_directory() / SCHEDULE_HISTORY_FILE_NAME).open(
                "a", encoding="utf-8"
            ) as file:
                file.write(json.dumps(entry | asdict(schedule)) + "\n")
            outcome = f"skipped: {skipped}" if skipped else harm or "no harm"
            logger.info(f"{entry['number']}: {_format_steps(schedule, should)}: {outcome}", also_console=True)

        def generate_supported_schedules() -> Iterator[FaultSchedule]:
            for schedule in islice(self._generate_schedules(seed_value), earlier_count, None):
                if deadline.has_expired():
                    return
                if reason := self._get_skip_reason(schedule):
                    skip_reasons.append(f"{reason}; use a lab that supports more faults")
                    record(schedule, skipped=reason)
                else:
                    yield schedule

        def explore(schedule: FaultSchedule) -> ScenarioAttempt[FaultSchedule]:
            attempt = self._run_schedule(schedule, should)
            if attempt.outcome is not Outcome.FAILED:
                record(schedule, skipped=str(attempt.error or ""))
                return attempt
            control = self._run_without_faults(schedule, should)
            alone = str(control.error) if control.outcome is Outcome.FAILED else ""
            record(schedule, str(attempt.error), alone)
            return ScenarioAttempt(schedule, InconclusiveError(FAILS_WITHOUT_FAULTS_MESSAGE)) if alone else attempt

        search = ScenarioSearch(explore, deadline)
        if failure := search.find_failure(generate_supported_schedules()):
            raise self._minimize_failure(failure, should)
        if search.has_no_recent_verdict:
            reasons = ["the time was too short for one run", *skip_reasons, *(one.error for one in search.attempts)]
            raise InconclusiveError(f"no run with random faults gave a verdict: {reasons[-1]}")

    def _generate_schedules(self, seed: int) -> Iterator[FaultSchedule]:
        rng = random.Random(seed)  # noqa: S311 - must be reproducible, not secret
        workers = [node.name for node in self.context.machines if node.role == "worker"]
        while True:
            yield generate_random_schedule(rng, workers)

    def _get_skip_reason(self, schedule: FaultSchedule) -> str:
        """Return why the lab cannot inject one of the scheduled faults, or an empty string if it supports them all."""
        reasons = (kind_of(FaultKind(fault.kind)).unsupported_reason(self.context.lab) for fault in schedule.faults)
        return next(filter(None, reasons), "")

    def _minimize_failure(
        self, failure: ScenarioAttempt[FaultSchedule], promises: tuple[Promise, ...]
    ) -> AssertionError:
        """Reduce a failing fault schedule, and return an error that shows the result and how often it failed."""
        search = ScenarioSearch(lambda schedule: self._run_schedule(schedule, promises), Deadline(math.inf))
        search.attempts.append(failure)
        with suppress(ExecutionFailed):  # the failure stands, even after Ctrl-C
            failure = search.minimize_failure(failure, [generate_simpler_schedules], RERUNS_PER_FAULT_SCHEDULE)
        return AssertionError(
            f"{failure.error}\nthese steps {search.describe_failure_rate(failure.row)}:\n"
            f"{_format_steps(failure.row, promises)}"
        )

    def _run_schedule(self, schedule: FaultSchedule, promises: tuple[Promise, ...]) -> ScenarioAttempt[FaultSchedule]:
        """Run the workloads, inject the faults in ``schedule``, and check the conditions in ``promises``."""
        workload = Workload.parse(", ".join(schedule.work))
        evaluation = WorkloadRunner(self.session).run_under_faults(
            workload, promises, lambda: self._inject_planned_faults(schedule)
        )
        if evaluation.violations:
            return ScenarioAttempt(schedule, AssertionError(evaluation.format_violations()))
        reason = evaluation.inconclusive_reason
        return ScenarioAttempt(schedule, InconclusiveError(reason) if reason else None)

    def _run_without_faults(
        self, schedule: FaultSchedule, promises: tuple[Promise, ...]
    ) -> ScenarioAttempt[FaultSchedule]:
        """Rerun the workloads in ``schedule`` without faults.

        The cluster is restarted first to clear the effects of earlier faults.
        """
        restart_result = self.context.cluster.restart_cluster()
        if not restart_result.success:
            steps = _format_steps(schedule, promises)
            raise make_operation_error(
                f"the cluster could not be restarted:\n{restart_result.message}\nafter:\n{steps}", restart_result
            )
        return self._run_schedule(replace(schedule, faults=()), promises)

    def _inject_planned_faults(self, schedule: FaultSchedule) -> None:
        """Inject each fault at its scheduled time, wait until the schedule ends, and then heal all faults."""
        start_time = time.monotonic()
        try:
            for fault in schedule.faults_in_start_order:
                time.sleep(max(0.0, start_time + fault.after - time.monotonic()))
                try:
                    inject_on_nodes(self.context, FaultKind(fault.kind), [fault.target], timedelta(0), {})
                except FaultNotEffectiveError as error:
                    logger.info(f"{fault.kind} on {fault.target} had no effect: {error}")
            run_duration_seconds = schedule.seconds_until_healed if schedule.faults else FAULT_FREE_RUN_SECONDS
            time.sleep(max(0.0, start_time + run_duration_seconds - time.monotonic()))
        finally:
            heal_all(self.context.lab)

    def _count_explored_schedules(self, seed: int) -> int:
        """Return how many fault schedules with this seed are already recorded in the history file."""
        history_file = self.context.get_results_directory() / SCHEDULE_HISTORY_FILE_NAME
        lines = history_file.read_text(encoding="utf-8").splitlines() if history_file.exists() else []
        return sum(json.loads(line)["seed"] == seed for line in lines)
