"""Decide whether a job survived a fault, by comparing the run with fault-free runs of the same job."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from sage_results.recording.findings import append_advice
from sage_results.recording.verdict import InconclusiveError, WrongResultError
from SageLibrary.application.advice import RunConditions
from SageLibrary.application.components import PlacementHistory, format_short_list
from SageLibrary.application.jobs.activity import NodeActivity
from SageLibrary.application.jobs.losses import GCS_UNREADABLE_MESSAGE, OutcomeCounts
from SageLibrary.application.jobs.promise import (
    SAME_OUTPUT_PHRASE,
    JobPromise,
    describe_output_difference,
    extract_driver_output,
)
from SageLibrary.application.jobs.result_files import ResultContent
from SageLibrary.application.spec.job import Job
from SageLibrary.waiting import scale_seconds
from SageLibrary.work.driver import ProgramResult

NONDETERMINISM_ADVICE = "seed its random numbers and leave times out, or check only a stable part with expect="
MISSING_RESULT_CHECK_ADVICE = "name the right result with expect= or results="
BASELINE_EXCEPTIONS_ADVICE = "make the job repeatable, and compare its results with results= or 'same output'"
LOST_ACTOR_STATE_ADVICE = (
    "a restarted actor begins with an empty state: restore it from a checkpoint in its constructor"
)


@dataclass(frozen=True)
class JobRun:
    """The data collected from one run of a job.

    ``result_content_by_pattern`` maps each result file pattern to the content of the matching files. ``end_time`` is
    the monotonic time at which the run ended.
    """

    program_result: ProgramResult
    activity: NodeActivity
    placement_history: PlacementHistory
    outcome_counts: OutcomeCounts
    result_content_by_pattern: Mapping[str, ResultContent]
    end_time: float


@dataclass(frozen=True)
class JobRunChecker:
    """Compares each run of a job under faults with a fault-free baseline run.

    If a run differs from the baseline, ``get_control_run`` is called for a second fault-free run. That run shows
    whether the job's results also vary without faults.
    """

    job: Job
    promises: Sequence[JobPromise]
    baseline: JobRun
    get_control_run: Callable[[], JobRun]

    @property
    def requires_baseline_comparison(self) -> bool:
        return bool(self.job.result_file_patterns) or JobPromise(SAME_OUTPUT_PHRASE) in self.promises

    @property
    def has_result_check(self) -> bool:
        return self.requires_baseline_comparison or bool(self.job.expected_text)

    def check_run(self, run: JobRun, timeout: float, conditions: RunConditions = RunConditions.FAULT) -> None:
        """Check that a run of the job survived the injected faults.

        Raises AssertionError if the faults broke the run, or InconclusiveError if there is too little evidence to
        decide.
        """
        result, problem = run.program_result, self.job.describe_problem(run.program_result, conditions)
        if result.status is None:
            raise AssertionError(f"{timeout:.0f} s after the fault {problem}")
        if result.status != self.job.expected_status:
            raise WrongResultError(f"after {result.seconds:.0f} s {problem}")
        lost_work = self._find_lost_work(run)
        restarted_actors = run.outcome_counts.restarted_actors - self.baseline.outcome_counts.restarted_actors
        differences = [problem] if problem else self._compare_with_baseline(run)
        has_lost_trials_or_blocks = run.outcome_counts.lost_trials or run.outcome_counts.lost_blocks
        if lost_work and (differences or has_lost_trials_or_blocks or not self.requires_baseline_comparison):
            loss_message = f"it ended with status {result.status}, but lost {format_short_list(lost_work)}"
            raise WrongResultError(
                append_advice(
                    f"after {result.seconds:.0f} s {'; '.join([loss_message, *differences])}", *lost_work.values()
                )
            )
        if differences and self._did_fault_change_results(run):
            advice = [LOST_ACTOR_STATE_ADVICE] if restarted_actors else []
            raise WrongResultError(append_advice(f"after {result.seconds:.0f} s {'; '.join(differences)}", *advice))
        for max_seconds in (
            scale_seconds(promise.time_limit) for promise in self.promises if promise.time_limit is not None
        ):
            if result.seconds > max_seconds:
                raise AssertionError(f"the job took {result.seconds:.1f} s, should be {max_seconds:g} s at most")
        self._raise_if_inconclusive(run)

    def summarize_run(self, run: JobRun) -> str:
        """Return a one-line summary of a successful run."""
        result = run.program_result
        outcome = (
            "finished correctly"
            if self.has_result_check
            else f"ended with status {result.status} (no result was compared)"
        )
        slowdown = result.seconds / max(self.baseline.program_result.seconds, 0.1)
        result_file_notes = "".join(
            f"; '{name}' has the same {len(content.items)} {content.unit}"
            for name, content in run.result_content_by_pattern.items()
        )
        loss_notes = run.outcome_counts.describe_losses(self.baseline.outcome_counts)
        return (
            f"{outcome} in {result.seconds:.1f} s, "
            f"{slowdown:.1f} times as long as without faults{result_file_notes}{loss_notes}"
        )

    def _raise_if_inconclusive(self, run: JobRun) -> None:
        """Raise InconclusiveError if there is too little information to tell whether the job lost work or state."""
        if JobPromise(SAME_OUTPUT_PHRASE) in self.promises and not extract_driver_output(run.program_result):
            raise InconclusiveError(f"'{SAME_OUTPUT_PHRASE}' has nothing to compare: the job printed nothing")
        if not self.requires_baseline_comparison and (
            task_names := run.outcome_counts.find_tasks_that_raised_more_often(self.baseline.outcome_counts)
        ):
            problem = (
                f"more calls of {format_short_list(task_names)} raised an exception, but some do without faults too"
            )
            raise InconclusiveError(append_advice(problem, BASELINE_EXCEPTIONS_ADVICE))
        if self.has_result_check:
            return
        if self.baseline.outcome_counts.has_gcs_counts and not run.outcome_counts.has_gcs_counts:
            raise InconclusiveError(
                append_advice(f"{GCS_UNREADABLE_MESSAGE}, and no result was compared", MISSING_RESULT_CHECK_ADVICE)
            )
        restarted_actors = run.outcome_counts.restarted_actors - self.baseline.outcome_counts.restarted_actors
        if restarted_actors and (
            difference := describe_output_difference(self.baseline.program_result, run.program_result)
        ):
            problem = (
                f"actor {format_short_list(restarted_actors)} was restarted and may have lost its state; {difference}"
            )
            raise InconclusiveError(append_advice(problem, MISSING_RESULT_CHECK_ADVICE))

    def _find_lost_work(self, run: JobRun) -> dict[str, str]:
        """Return the work that was lost in this run but not in the fault-free baseline.

        The result maps a description of each loss to advice on preventing it. Raises InconclusiveError if the amount of
        lost work also varies between two fault-free runs.
        """
        baseline_counts = self.baseline.outcome_counts
        lost_work = run.outcome_counts.find_lost_work(baseline_counts)
        if lost_work and (baseline_counts.lost_trials or baseline_counts.lost_blocks or baseline_counts.failed_tasks):
            control_counts = self.get_control_run().outcome_counts
            if control_run_differences := (
                control_counts.find_lost_work(baseline_counts)
                or baseline_counts.find_lost_work(control_counts)
                or [
                    f"the number of calls of {name}"
                    for name in control_counts.find_tasks_with_varying_calls(baseline_counts)
                ]
            ):
                problem = (
                    f"it lost {format_short_list(lost_work)}, "
                    f"but two runs without faults also differ by {format_short_list(control_run_differences)}"
                )
                raise InconclusiveError(append_advice(problem, "fix the failures that it has without faults first"))
        return lost_work

    def _compare_with_baseline(self, run: JobRun, *, ignore_order: bool = False) -> list[str]:
        differences = [
            f"'{pattern}' differs from the run without faults: {difference}"
            for pattern, content in run.result_content_by_pattern.items()
            if (
                difference := self.baseline.result_content_by_pattern[pattern].describe_difference(
                    content, ignore_order=ignore_order
                )
            )
        ]
        if JobPromise(SAME_OUTPUT_PHRASE) in self.promises:
            differences += filter(
                None,
                [
                    describe_output_difference(
                        self.baseline.program_result, run.program_result, ignore_order=ignore_order
                    )
                ],
            )
        return differences

    def _did_fault_change_results(self, run: JobRun) -> bool:
        """Return whether a run's unexpected results were caused by the fault and not by the job's nondeterminism.

        The baseline run is compared with a second fault-free run. If those two runs differ only in the order of their
        results, order is ignored for ``run`` too. Raises InconclusiveError if they differ in content, or if the second
        fault-free run fails.
        """
        control_run = self.get_control_run()
        if problem := self.job.describe_problem(control_run.program_result, RunConditions.NO_FAULT):
            raise InconclusiveError(
                append_advice(f"a second run without faults failed: {problem}", NONDETERMINISM_ADVICE)
            )
        if self.job.describe_problem(run.program_result) or not self._compare_with_baseline(control_run):
            return True
        for pattern, content in self.baseline.result_content_by_pattern.items():
            control_run_content, fault_run_content = (
                control_run.result_content_by_pattern[pattern],
                run.result_content_by_pattern[pattern],
            )
            did_fault_change_item_count = (
                len(content.items) == len(control_run_content.items) != len(fault_run_content.items)
            )
            if did_fault_change_item_count or (
                content.describe_difference(fault_run_content) and not content.describe_difference(control_run_content)
            ):
                return True
        if fault_free_differences := self._compare_with_baseline(control_run, ignore_order=True):
            first_difference = fault_free_differences[0].replace(" differs from the run without faults", "")
            raise InconclusiveError(
                append_advice(f"two runs without faults differ in {first_difference}", NONDETERMINISM_ADVICE)
            )
        return bool(self._compare_with_baseline(run, ignore_order=True))
