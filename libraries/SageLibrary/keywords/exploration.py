"""A keyword that searches for a combination of faults that breaks a workload, then reduces it to a minimal case."""

from __future__ import annotations

import json
import random
import time
from dataclasses import asdict, replace
from datetime import timedelta

from robot.api import logger
from robot.api.deco import keyword

from sage_lab.faults import FaultKind, FaultNotEffectiveError, heal_all, kind_of
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.arguments.workload import Workload
from SageLibrary.keywords.component import Component
from SageLibrary.steps.faults import inject_on_nodes
from SageLibrary.steps.work import WorkloadRunner
from SageLibrary.stress.schedule import FaultSchedule, generate_random_schedule, shrink_schedule
from SageLibrary.stress.seed import choose_seed
from SageLibrary.tags import make_fault_tags
from SageLibrary.work.promise import Promise

RERUNS_PER_FAULT_SCHEDULE = 3
"""The number of times that a fault schedule must pass before it is considered harmless."""
FAULT_FREE_RUN_SECONDS = 5.0
"""The duration of a control run without faults."""
SCHEDULE_HISTORY_FILE_NAME = "explored.jsonl"


class ExplorationKeywords(Component):
    """Exploration."""

    @keyword(tags=make_fault_tags("faults at random"))
    def work_should_survive_random_faults(self, lasting: timedelta, seed: str = "", *should: Promise) -> None:
        """Runs random combinations of workloads and faults. ``lasting`` is how long to keep trying.

        Each run is checked as in `Workload Should Keep Its Promises`. At the first violation, the keyword fails and
        prints a minimal reproduction as Robot steps.

        A run is skipped if the lab does not support its faults. A failed run is ignored if the workload also fails
        without faults, which suggests an overloaded machine. The test is inconclusive if all runs are skipped or
        ignored.

        To resume a search, rerun it with the same ``seed`` and output directory.

        | Work Should Survive Random Faults | 30 minutes | 4711 | lose nothing | fail as documented |
        """
        seed_value = choose_seed(seed)
        rng = random.Random(seed_value)  # noqa: S311 - must be reproducible, not secret
        workers = [node.name for node in self.context.lab.nodes if node.role == "worker"]
        history_file = self.context.get_results_directory() / SCHEDULE_HISTORY_FILE_NAME
        earlier_schedule_count = self._count_explored_schedules(seed_value)
        deadline = time.monotonic() + lasting.total_seconds()
        schedule_number = 0
        any_schedule_passed = False
        inconclusive_reason = "the time was too short for one run"
        while time.monotonic() < deadline:
            schedule = generate_random_schedule(rng, workers)
            schedule_number += 1
            if schedule_number <= earlier_schedule_count:
                continue
            skip_reason = self._get_skip_reason(schedule)
            violations = "" if skip_reason else self._run_schedule(schedule, should)
            control_run_violations = violations and self._run_without_faults(schedule, should)
            history_entry = {
                "seed": seed_value,
                "number": schedule_number,
                "harm": violations,
                "alone": control_run_violations,
                "skipped": skip_reason,
                **asdict(schedule),
            }
            with history_file.open("a", encoding="utf-8") as file:
                file.write(json.dumps(history_entry) + "\n")
            outcome = f"skipped: {skip_reason}" if skip_reason else violations or "no harm"
            logger.info(
                f"{schedule_number}: {schedule.to_robot_steps(list(map(str, should)))}: {outcome}",
                also_console=True,
            )
            if skip_reason:
                inconclusive_reason = f"{skip_reason}; use a lab that supports more faults"
            elif control_run_violations:
                inconclusive_reason = "the workload also failed without faults; relax the promises or reduce the load"
                logger.info(inconclusive_reason, also_console=True)
            elif violations:
                self._minimize_schedule_and_fail(schedule, should, violations)
            else:
                any_schedule_passed = True
        if not any_schedule_passed:
            raise InconclusiveError(f"no run with random faults gave a verdict: {inconclusive_reason}")

    def _get_skip_reason(self, schedule: FaultSchedule) -> str:
        """Return why the lab cannot inject one of the scheduled faults, or an empty string if it supports them all."""
        reasons = (kind_of(FaultKind(fault.kind)).unsupported_reason(self.context.lab) for fault in schedule.faults)
        return next(filter(None, reasons), "")

    def _minimize_schedule_and_fail(
        self, schedule: FaultSchedule, promises: tuple[Promise, ...], original_violations: str
    ) -> None:
        """Reduce a failing fault schedule to the smallest one that still fails.

        Always raises AssertionError. The message shows the reduced schedule and how often it failed when rerun.
        """
        violations_by_schedule = {schedule: original_violations}

        def causes_violations(candidate: FaultSchedule) -> bool:
            violations_by_schedule[candidate] = next(
                filter(None, (self._run_schedule(candidate, promises) for _ in range(RERUNS_PER_FAULT_SCHEDULE))), ""
            )
            return bool(violations_by_schedule[candidate])

        minimal_schedule = shrink_schedule(schedule, causes_violations)
        failed_rerun_count = sum(
            bool(self._run_schedule(minimal_schedule, promises)) for _ in range(RERUNS_PER_FAULT_SCHEDULE)
        )
        raise AssertionError(
            f"{violations_by_schedule[minimal_schedule]}\n{failed_rerun_count} of {RERUNS_PER_FAULT_SCHEDULE} reruns "
            "failed with "
            "these steps:\n"
            f"{minimal_schedule.to_robot_steps(list(map(str, promises)))}"
        )

    def _run_schedule(self, schedule: FaultSchedule, promises: tuple[Promise, ...]) -> str:
        """Run the workloads, inject the faults in ``schedule``, and check the conditions in ``promises``.

        Return a description of the failed checks, or an empty string if all passed.
        """
        workload = Workload.parse(", ".join(schedule.work))
        evaluation = WorkloadRunner(self.context).run_under_faults(
            workload, promises, lambda: self._inject_planned_faults(schedule)
        )
        return evaluation.format_violations()

    def _run_without_faults(self, schedule: FaultSchedule, promises: tuple[Promise, ...]) -> str:
        """Rerun the workloads in ``schedule`` without faults. Return a description of any failed checks.

        The cluster is restarted first to clear the effects of earlier faults.
        """
        restart_result = self.context.cluster.restart_cluster()
        if not restart_result.success:
            steps = schedule.to_robot_steps(list(map(str, promises)))
            raise AssertionError(f"the cluster could not be restarted:\n{restart_result.message}\nafter:\n{steps}")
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
