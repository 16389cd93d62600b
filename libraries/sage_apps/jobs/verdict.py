"""Decide whether a job survived a fault, by comparing the run with fault-free runs of the same job."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace

from sage_apps.driver import ProgramResult
from sage_apps.jobs.activity import NodeActivity
from sage_apps.jobs.losses import (
    GCS_UNREADABLE_MESSAGE,
    NO_TASK_RECORD_MESSAGE,
    TASK_EVENTS_ADVICE,
    OutcomeCounts,
)
from sage_apps.jobs.promise import (
    SAME_OUTPUT_PHRASE,
    JobPromise,
    count_unattributed_lines,
    describe_output_difference,
    extract_driver_output,
    find_changed_line,
    mask_numbers,
)
from sage_apps.jobs.result_files import ResultContent
from sage_apps.jobs.resumption import Resumption
from sage_apps.jobs.training import TrainingHistory
from sage_apps.judge.judge import PASS_CHECKS_PHRASE
from sage_apps.judge.promise import BE_RIGHT_PHRASE
from sage_apps.judge.promise_results import PromiseResult, raise_unless_held
from sage_apps.observers.advice import RunConditions
from sage_apps.observers.components import PlacementHistory, format_short_list
from sage_apps.observers.matching import contains_text
from sage_apps.spec.job import Job
from sage_harness.waiting import scale_seconds
from sage_results.recording.advice import AdvisedMessage, append_advice, join_messages, prefix_message
from sage_results.recording.row_result import SECONDS, Figure, PromiseState
from sage_results.recording.verdict import InconclusiveError

FINISH_PHRASE, LOSE_NO_WORK_PHRASE = "finish", "lose no work"
RESULT_FILES_ADVICE = "let the job write its results to files, and name them in results="
NONDETERMINISM_ADVICE = "seed its random numbers and leave times out, or check only a stable part with expect="
MISSING_RESULT_CHECK_ADVICE = "name the right result with expect= or results="
BASELINE_EXCEPTIONS_ADVICE = "make the job repeatable, and compare its results with results= or 'same output'"
LOST_ACTOR_STATE_ADVICE = (
    "a restarted actor begins with an empty state: restore it from a checkpoint in its constructor"
)
DUPLICATED_ROWS_ADVICE = (
    "work that was run again wrote its rows twice: make the write idempotent, with one file for each input "
    "that a retry replaces, or with a unique key, instead of appending"
)
REPEATED_FAULT_ADVICE = "the fault came {0} times, so a limit on retries or restarts has to allow at least {0}"


def _make_broken_result(promise: str, message: str, *advice: str, is_only_late: bool = False) -> PromiseResult:
    text = AdvisedMessage(message, *advice)
    summary = text.problem.partition("\n")[0]
    return PromiseResult(promise, PromiseState.BROKEN, summary, text.problem, text.advice, is_only_late)


def _make_unproven_result(promise: str, message: str, *advice: str) -> PromiseResult:
    text = AdvisedMessage(message, *advice)
    return PromiseResult(promise, PromiseState.NOT_SHOWN, text.problem, advice=text.advice)


@dataclass(frozen=True)
class JobRun:
    """The data collected from one run of a job.

    ``result_content_by_pattern`` maps each result file pattern to the content of the matching files. ``end_time`` is
    the monotonic time at which the run ended, and ``fault_times`` has one for each repetition of the fault.
    """

    program_result: ProgramResult
    activity: NodeActivity
    placement_history: PlacementHistory
    outcome_counts: OutcomeCounts
    result_content_by_pattern: Mapping[str, ResultContent]
    end_time: float
    shared_file_count: int | None = None
    training: TrainingHistory = field(default_factory=TrainingHistory)
    fault_times: Sequence[float] = ()
    unrecorded_tasks: Collection[str] = ()
    """The tasks that were seen to run, but that Ray has no record of, although it has one of others."""
    is_untouched: bool = False
    """Whether the run had no fault that can reach a task or an actor."""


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
    is_moment_chosen: bool = False
    """Whether the row names the moment of its fault, which may then precede the first checkpoint."""

    @property
    def requires_baseline_comparison(self) -> bool:
        return bool(self.job.result_file_patterns) or JobPromise(SAME_OUTPUT_PHRASE) in self.promises

    @property
    def has_result_check(self) -> bool:
        return self.requires_baseline_comparison or bool(self.job.expected_text)

    def check_run(
        self,
        run: JobRun,
        timeout: float,
        conditions: RunConditions = RunConditions.FAULT,
        check_problem: str = "",
        report: Callable[[list[PromiseResult]], None] = lambda _: None,
    ) -> None:
        """Check that a run of the job survived the injected faults. ``check_problem`` is the failure of a user's check.

        Raises AssertionError if the faults broke a promise, or InconclusiveError if one was not shown. Before that,
        ``report`` gets the result of each promise.
        """
        results = [
            replace(result, advice=self._refine_advice(run, result.advice))
            for result in self.evaluate_run(run, timeout, conditions)
        ]
        results += [PromiseResult(PASS_CHECKS_PHRASE, PromiseState.BROKEN, check_problem)] * bool(check_problem)
        report(results)
        raise_unless_held(results, *self.find_resumption(run).advice)

    def _refine_advice(self, run: JobRun, advice: Sequence[str]) -> tuple[str, ...]:
        counts, result = run.outcome_counts, run.program_result
        refined = counts.fates.refine(advice, result.output + result.errors) if advice else ()
        return (*refined, *counts.advise_on_dead_actors(self.baseline.outcome_counts))

    def list_figures(self, run: JobRun) -> list[Figure]:
        """Return the duration and the counts of a run, beside those without faults."""
        figures = [Figure("duration", run.program_result.seconds, SECONDS, self.baseline.program_result.seconds)]
        figures *= run.program_result.status is not None  # a job that was killed has no duration
        counts, normal = run.outcome_counts, self.baseline.outcome_counts
        if counts.has_gcs_counts and normal.has_gcs_counts:
            figures += [
                Figure("finished calls", counts.finished_tasks.total(), "", normal.finished_tasks.total()),
                Figure("failed calls", counts.failed_tasks.total(), "", normal.failed_tasks.total()),
            ]
        return figures + self.find_resumption(run).list_figures()

    def find_resumption(self, run: JobRun) -> Resumption:
        return Resumption.from_histories(run.training, self.baseline.training, run.fault_times)

    def evaluate_run(
        self, run: JobRun, timeout: float = 0.0, conditions: RunConditions = RunConditions.FAULT
    ) -> list[PromiseResult]:
        """Return the result of each promise, gravest first."""
        result, problem = run.program_result, self.job.describe_problem(run.program_result, conditions)
        if result.status is None:
            return [
                _make_broken_result(
                    FINISH_PHRASE, prefix_message(f"{timeout:.0f} s after the fault ", problem), is_only_late=True
                )
            ]
        if result.status != self.job.expected_status:
            message, count = prefix_message(f"after {result.seconds:.0f} s ", problem), len(run.fault_times)
            return [_make_broken_result(FINISH_PHRASE, message, *[REPEATED_FAULT_ADVICE.format(count)] * (count > 1))]
        differences = [problem] if problem else self._compare_with_baseline(run)
        losses = self._check_losses(run, has_differences=bool(differences))
        results = [
            losses,
            self._check_results(run, differences, is_loss_proven=bool(losses and losses.state is PromiseState.BROKEN)),
            self.find_resumption(run).check(is_moment_chosen=self.is_moment_chosen),
            *(self._check_time_limit(run, promise) for promise in self.promises),
        ]
        return list(filter(None, results))

    def summarize_run(self, run: JobRun) -> str:
        """Return a line about a successful run."""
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
        loss_notes += f"; {gap}" if (gap := self._describe_missing_record(run)) else ""
        loss_notes += f"; the fault came {len(run.fault_times)} times" * (len(run.fault_times) > 1)
        return (
            f"{outcome} in {result.seconds:.1f} s, "
            f"{slowdown:.1f} times as long as without faults{result_file_notes}{loss_notes}"
            f"{self.find_resumption(run).note}"
        )

    def _check_losses(self, run: JobRun, *, has_differences: bool) -> PromiseResult | None:
        """Check that the job lost no work, or that its result files show that the loss did not matter.

        Return None if there was nothing to count or compare.
        """
        counts, baseline_counts = run.outcome_counts, self.baseline.outcome_counts
        try:
            lost_work = self._find_lost_work(run)
        except InconclusiveError as error:
            return _make_unproven_result(LOSE_NO_WORK_PHRASE, error.args[0])
        result, losses = run.program_result, format_short_list(lost_work)
        substitutes = counts.finished_tasks.keys() - baseline_counts.finished_tasks.keys()
        may_be_made_up_for = self.requires_baseline_comparison or (substitutes and self.has_result_check)
        if lost_work and (has_differences or counts.lost_trials or counts.lost_blocks or not may_be_made_up_for):
            message = f"after {result.seconds:.0f} s it ended with status {result.status}, but lost {losses}"
            return _make_broken_result(LOSE_NO_WORK_PHRASE, message, *lost_work.values())
        if not self.job.result_file_patterns and (message := self._describe_missing_work(run, losses)):
            return _make_unproven_result(LOSE_NO_WORK_PHRASE, message, RESULT_FILES_ADVICE, *lost_work.values())
        if not self.requires_baseline_comparison and (
            names := counts.find_tasks_that_raised_more_often(baseline_counts)
        ):
            message = f"more calls of {format_short_list(names)} raised an exception, but some do without faults too"
            return _make_unproven_result(LOSE_NO_WORK_PHRASE, message, BASELINE_EXCEPTIONS_ADVICE)
        if not self.has_result_check and (unproven := self._check_record_exists(run)):
            return unproven
        summary = "" if lost_work or self._describe_missing_record(run) else self._describe_finished_work(run)
        summary = summary or "judged by the result alone" * (self.has_result_check and not has_differences)
        return PromiseResult(LOSE_NO_WORK_PHRASE, PromiseState.HELD, summary) if summary else None

    def _check_record_exists(self, run: JobRun) -> PromiseResult | None:
        """Return the result for a job without a result check if Ray's record cannot show a loss either, else None."""
        counts, baseline_counts = run.outcome_counts, self.baseline.outcome_counts
        if baseline_counts.has_gcs_counts and not counts.has_gcs_counts:
            message = f"{GCS_UNREADABLE_MESSAGE}, and no result was compared"
            return _make_unproven_result(LOSE_NO_WORK_PHRASE, message, MISSING_RESULT_CHECK_ADVICE)
        if run.fault_times and (counts.is_task_table_empty or baseline_counts.is_task_table_empty):
            message = f"{NO_TASK_RECORD_MESSAGE}, and no result was compared"
            return _make_unproven_result(LOSE_NO_WORK_PHRASE, message, MISSING_RESULT_CHECK_ADVICE, TASK_EVENTS_ADVICE)
        if gap := self._describe_uncountable_failures(run):
            message = f"{gap}, and no result was compared"
            return _make_unproven_result(LOSE_NO_WORK_PHRASE, message, MISSING_RESULT_CHECK_ADVICE)
        return None

    def _describe_missing_record(self, run: JobRun) -> str:
        """Return why lost tasks could not be counted although this run's GCS was read, or an empty string."""
        counts, baseline_counts = run.outcome_counts, self.baseline.outcome_counts
        if counts.is_task_table_empty or baseline_counts.is_task_table_empty:
            return f"{NO_TASK_RECORD_MESSAGE}, so lost ones were not counted"
        if counts.has_gcs_counts and not baseline_counts.has_gcs_counts:
            return f"{GCS_UNREADABLE_MESSAGE} without faults, so lost tasks were not counted"
        if names := {*run.unrecorded_tasks, *self.baseline.unrecorded_tasks}:
            return f"Ray has no record of {format_short_list(names)}, so its lost calls were not counted"
        return self._describe_uncountable_failures(run)

    def _describe_uncountable_failures(self, run: JobRun) -> str:
        if names := run.outcome_counts.find_uncountable_failures(self.baseline.outcome_counts):
            return f"calls of {format_short_list(names)} failed; Ray's record cannot show that the job repeated them"
        return ""

    def _describe_finished_work(self, run: JobRun) -> str:
        if finished := run.outcome_counts.finished_tasks.total():
            normal = self.baseline.outcome_counts.finished_tasks.total()
            failed = run.outcome_counts.failed_tasks.total()
            outcome = f"{failed} failed, but no call is missing" if failed else "no call failed for good"
            return f"{outcome}; Ray recorded {finished} finished, and {normal} without faults"
        if reports := run.training.report_count:
            return f"training made {reports} reports, and {self.baseline.training.report_count} without faults"
        return ""

    def _describe_missing_work(self, run: JobRun, losses: str) -> str:
        """Describe signs that the job lost or gave up work, or repeated the wrong call. Return "" if there are none."""
        if losses:
            return f"it lost {losses}; its output is as expected, but may not depend on that work"
        counts, baseline_counts = run.outcome_counts, self.baseline.outcome_counts
        abandoned = counts.find_abandoned_tasks(baseline_counts)
        if run.is_untouched and self.has_result_check:  # only the record can be short, so the result decides
            abandoned &= (counts.unfinished_tasks - counts.tasks_left_by_actors).keys()
        if names := {
            name
            for name in abandoned
            if name in counts.unreported_tasks
            or self.get_control_run().outcome_counts.finished_tasks[name] == baseline_counts.finished_tasks[name]
        }:
            return (
                f"it cancelled or left calls of {format_short_list(names)}, or ended before reporting them: "
                "Ray saw fewer finished than without faults"
            )
        file_count, normal_count = run.shared_file_count, self.baseline.shared_file_count
        is_file_missing = file_count is not None and file_count < (normal_count or 0)
        if is_file_missing and self.get_control_run().shared_file_count == normal_count:
            return f"it left {file_count} files in $SHARED_DIR, against {normal_count} without faults"
        return ""

    def _check_results(self, run: JobRun, differences: Sequence[str], *, is_loss_proven: bool) -> PromiseResult | None:
        """Check the expected text, the result files and the output. Return None if the job names no result."""
        result, baseline_result = run.program_result, self.baseline.program_result
        compares_output = JobPromise(SAME_OUTPUT_PHRASE) in self.promises
        phrase = SAME_OUTPUT_PHRASE if compares_output else BE_RIGHT_PHRASE
        restarted_actors = run.outcome_counts.restarted_actors - self.baseline.outcome_counts.restarted_actors
        try:
            if differences and (is_loss_proven or self._did_fault_change_results(run)):
                message = prefix_message(
                    f"after {result.seconds:.0f} s " * (not is_loss_proven), join_messages("; ", differences)
                )
                has_duplicates = any(
                    self.baseline.result_content_by_pattern[pattern].is_duplicated_in(content)
                    for pattern, content in run.result_content_by_pattern.items()
                )
                advice = [DUPLICATED_ROWS_ADVICE] * has_duplicates + [LOST_ACTOR_STATE_ADVICE] * bool(restarted_actors)
                return _make_broken_result(phrase, message, *advice)
        except InconclusiveError as error:
            return _make_unproven_result(phrase, error.args[0])
        if reason := self._explain_empty_comparison(run) or self._explain_misplaced_text(run):
            return _make_unproven_result(phrase, reason)
        if self.has_result_check:
            compared = [
                *[f"found '{self.job.expected_text}'"] * bool(self.job.expected_text),
                *(
                    f"{len(one.items)} {one.unit} of '{name}' equal"
                    for name, one in run.result_content_by_pattern.items()
                ),
                *[f"{len(extract_driver_output(result))} lines of output equal"] * compares_output,
            ]
            return PromiseResult(phrase, PromiseState.HELD, ", ".join(compared))
        if restarted_actors and (difference := describe_output_difference(baseline_result, result)):
            change = (
                f"actor {format_short_list(restarted_actors)} was restarted and may have lost its state; {difference}"
            )
        elif is_loss_proven:
            change = ""
        else:
            change = find_changed_line(baseline_result, result, lambda: self.get_control_run().program_result)
        return _make_unproven_result(phrase, change, MISSING_RESULT_CHECK_ADVICE) if change else None

    def _explain_empty_comparison(self, run: JobRun) -> str:
        """Return why equal results prove nothing, or an empty string if they do."""
        contents = run.result_content_by_pattern.values()
        if contents and not any(content.items for content in contents):
            return "results= has nothing to compare: the files are empty, also without faults"
        if JobPromise(SAME_OUTPUT_PHRASE) not in self.promises:
            return ""
        if not extract_driver_output(run.program_result):
            return f"'{SAME_OUTPUT_PHRASE}' has nothing to compare: the job printed nothing"
        if count := count_unattributed_lines(self.baseline.program_result, run.program_result):
            return append_advice(f"{count} new lines of output may be the raylet's or the job's", RESULT_FILES_ADVICE)
        return ""

    def _explain_misplaced_rows(self, run: JobRun) -> str:
        """Return a message if equal results are in other files than in both runs without faults. Else return ""."""
        for pattern, content in run.result_content_by_pattern.items():
            normal_content = self.baseline.result_content_by_pattern[pattern]
            if name := normal_content.find_file_with_other_items(content):
                control_content = self.get_control_run().result_content_by_pattern[pattern]
                if control_content.items_by_file == normal_content.items_by_file:
                    message = f"'{pattern}' has the same {content.unit}, but {name} has others than without faults"
                    return append_advice(message, "if that is harmless, write the results to one sorted file")
        return ""

    def _explain_misplaced_text(self, run: JobRun) -> str:
        """Return why the expected text may not be the job's result, as when a warning quotes it. Else return ""."""
        expected, result, baseline = self.job.expected_text, run.program_result, self.baseline.program_result
        if self.requires_baseline_comparison:
            return self._explain_misplaced_rows(run)
        if not expected:
            return ""
        all_normal_lines = (baseline.errors + baseline.output).splitlines()
        forms = {mask_numbers(line) for line in all_normal_lines if contains_text(line, expected)}
        normal_lines, lines = (
            [line for line in (one.errors + one.output).splitlines() if mask_numbers(line) in forms]
            for one in (baseline, result)
        )
        # A running count passes the expected number on its way to a wrong one.
        deciding_lines = lines[-1:] if normal_lines and contains_text(normal_lines[-1], expected) else lines
        if lines and not any(contains_text(line, expected) for line in deciding_lines):
            return append_advice(f"it printed '{lines[-1]}', and '{expected}' only elsewhere", RESULT_FILES_ADVICE)
        if contains_text(baseline.output, expected) and not contains_text(result.output, expected):
            return append_advice(
                f"'{expected}' is only in its standard error, unlike without faults", RESULT_FILES_ADVICE
            )
        return ""

    @staticmethod
    def _check_time_limit(run: JobRun, promise: JobPromise) -> PromiseResult | None:
        if promise.time_limit is None:
            return None
        took = f"the job took {run.program_result.seconds:.1f} s"
        if run.program_result.seconds > (max_seconds := scale_seconds(promise.time_limit)):
            return _make_broken_result(
                promise.phrase, f"{took}, should be {max_seconds:g} s at most", is_only_late=True
            )
        return PromiseResult(promise.phrase, PromiseState.HELD, took)

    def _find_lost_work(self, run: JobRun) -> dict[str, str]:
        """Return the work that was lost in this run but not in the fault-free baseline.

        The result maps a description of each loss to advice on preventing it. Raises InconclusiveError if the amount of
        lost work also varies between two fault-free runs.
        """
        baseline_counts = self.baseline.outcome_counts
        lost_work = run.outcome_counts.find_lost_work(baseline_counts)
        varying_names = self._select_varying(run.outcome_counts.find_unexplained_shortfalls(baseline_counts))
        if not lost_work and not self.job.result_file_patterns:
            # A failed call passes as repeated by the baseline's count alone, which is too low if its record is short.
            varying_names = self._select_varying(run.outcome_counts.find_new_failures(baseline_counts))
        if varying_names and len(lost_work) <= len(varying_names) and not self.job.result_file_patterns:
            problem = f"calls of {format_short_list(varying_names)} failed, and their number varies without faults too"
            raise InconclusiveError(append_advice(problem, RESULT_FILES_ADVICE))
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

    def _select_varying(self, names: Collection[str]) -> set[str]:
        """Return the functions whose count differs between runs without faults: a heartbeat's, or a short record's."""
        finished = self.baseline.outcome_counts.finished_tasks
        return {name for name in names if self.get_control_run().outcome_counts.finished_tasks[name] != finished[name]}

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
                append_advice(prefix_message("a second run without faults failed: ", problem), NONDETERMINISM_ADVICE)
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
