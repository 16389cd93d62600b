"""Builds the main report of a test run, which is a single self-contained HTML file."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any

from sage_results.recording import history
from sage_results.recording.figures import BudgetVerdict
from sage_results.recording.files import replace_text
from sage_results.recording.findings import (
    APPLICATION_NAME_METADATA_KEY,
    CAVEAT_METADATA_KEYS,
    SETUP_FAILURE_TITLE,
    build_findings,
    group_advice,
)
from sage_results.recording.metadata import describe_not_checked, describe_not_run, format_row_count
from sage_results.recording.requirements import count_answers
from sage_results.recording.rows import TEARDOWN_FAILURE_HEADING, split_failures
from sage_results.recording.run import RECORDINGS_FILE_NAME as RECORDINGS
from sage_results.recording.run import RecordedTest, Run
from sage_results.recording.verdict import (
    OUTCOMES_BY_SEVERITY,
    UNSUCCESSFUL_OUTCOMES,
    Outcome,
    compute_overall_verdict,
    explain_verdict,
)
from sage_results.report import green, trend, wording
from sage_results.report.failures import build_rerun_command, find_first_error_per_node, get_evidence_path
from sage_results.report.frame import OUTCOME_DISPLAY_ORDER, render_template
from sage_results.report.lanes import TimelineLayout, compute_timeline_layout
from sage_results.report.last_failures import describe_last_failures
from sage_results.report.manager_output import list_manager_links, read_manager_notes
from sage_results.report.panels import RowPanel, build_panels

REPORT_FILE_NAME = "run.html"
PARENT_SUITE_FAILURE_PREFIX = "Parent suite "
"""The prefix of Robot's message when the suite failed rather than the test itself."""


@dataclass(frozen=True)
class AttemptReport:
    """The report data for one execution of a test.

    ``timeline`` is the timeline chart. If the test failed, ``errors`` holds the first error that each node
    logged, and ``evidence`` is the directory with the collected logs.
    """

    test: RecordedTest
    timeline: TimelineLayout | None
    reason: str
    errors: dict[str, str]
    evidence: str
    panels: list[RowPanel]

    @property
    def has_other_failures(self) -> bool:
        """Whether the test's message reports failures that no panel shows."""
        return TEARDOWN_FAILURE_HEADING in self.reason or len(split_failures(self.reason)) > len(self.panels)

    @classmethod
    def from_recorded_test(
        cls, test: RecordedTest, results_directory: Path, *, is_trial: bool = False
    ) -> AttemptReport:
        evidence_path = str(Path(test.home) / get_evidence_path(test.full_name))
        has_evidence = (results_directory / evidence_path).is_dir()
        timeline = compute_timeline_layout(test.recording, f"States of the nodes in {test.name}", test.figures)
        return cls(
            test,
            timeline,
            test.message_without_evidence_path,
            find_first_error_per_node(results_directory / evidence_path),
            evidence_path if has_evidence else "",
            build_panels(test, is_trial=is_trial),
        )


@dataclass(frozen=True)
class ReportEntry:
    """The report data for one test, including all of its attempts. ``number`` is the test's index in the run."""

    number: int
    test: RecordedTest
    attempts: list[AttemptReport]
    rerun_command: str


@dataclass(frozen=True)
class TimingSummary:
    """Statistics on how many seconds it took to detect or to repair faults.

    Only faults with a time limit are included. ``limits`` holds the shortest and the longest of these limits.
    ``over_budget_count`` is the number of faults that exceeded their limit.
    """

    label: str
    median: float
    worst: float
    limits: tuple[float, float]
    over_budget_count: int


def save_run_and_write_report(run: Run, directory: Path) -> Path:
    """Write the HTML report and data files of a test run into ``directory``, and return the report's path.

    The run is also appended to the history file in that directory.
    """
    run.write(directory / RECORDINGS)
    history.append_run_summary(directory / history.HISTORY_FILE_NAME, run.build_summary())
    report_path = write_report_html(run, directory)
    green.save_run_if_all_passed(run, directory)
    return report_path


def write_report_html(run: Run, directory: Path) -> Path:
    past_runs = history.read_past_runs(directory / history.HISTORY_FILE_NAME, run.suite)
    report_path = directory / REPORT_FILE_NAME
    replace_text(
        report_path, render_report(run, past_runs, directory, green.load_last_passing_run(directory, run.suite))
    )
    return report_path


def render_report(
    run: Run, past_runs: list[dict[str, Any]], results_directory: Path, last_passing_run: green.PassingRun | None = None
) -> str:
    """Render the HTML report of a test run.

    ``past_runs`` holds the summaries from the history file, ending with this run. ``results_directory`` is the report's
    directory.
    """
    application_name = run.about.get(APPLICATION_NAME_METADATA_KEY, "")
    entries = [
        ReportEntry(
            number,
            test,
            [
                AttemptReport.from_recorded_test(attempt, results_directory, is_trial=bool(application_name))
                for attempt in test.attempts or (test,)
            ],
            build_rerun_command(test),
        )
        for number, test in enumerate(run.tests)
    ]
    timings_and_entry_pairs = [(timings, entry) for entry in entries for timings in entry.test.figures]
    executed_entries = [entry for entry in entries if entry.test.outcome is not Outcome.SKIPPED]
    skipped_entries = [entry for entry in entries if entry.test.outcome is Outcome.SKIPPED]
    findings = build_findings(
        (test.name, test.outcome, test.message, test.rows) for test in run.tests if application_name
    )
    failed_without_faults = len(findings) == 1 and findings[0].name == SETUP_FAILURE_TITLE
    return render_template(
        "run",
        run=run,
        verdict=compute_overall_verdict(test.outcome for test in run.tests),
        meaning=explain_verdict(run.tests),
        headline="no fault was injected" if failed_without_faults else format_headline(run, last_passing_run),
        application=application_name,
        findings=sorted(findings, key=lambda finding: OUTCOME_DISPLAY_ORDER.index(finding.outcome)),
        other_advice=group_advice(finding for finding in findings if finding.outcome is Outcome.PASSED),
        caveats={key: run.about[key].splitlines() for key in CAVEAT_METADATA_KEYS if key in run.about},
        not_checked=describe_not_checked((test.name, test.not_checked) for test in run.tests),
        rows_not_run=[line for test in run.tests for line in describe_not_run(test.name, None, test.rows_not_run)],
        never_started=failed_without_faults,
        entries=entries,
        anchors=_build_anchors(entries),
        wrong=_group_failed_and_flaky_tests(entries),
        suites=_group_entries(executed_entries, lambda entry: entry.test.suite),
        skipped=_group_entries(skipped_entries, lambda entry: entry.attempts[-1].reason or "no reason was given"),
        tags=sorted({tag for test in run.tests for tag in test.tags}),
        speeds=summarise_fault_timings(run),
        faults=sorted(
            timings_and_entry_pairs,
            key=lambda timings_and_test: wording.describe_fault_verdict(timings_and_test[0])[1],
        ),
        works=[(workload, entry) for entry in entries for workload in entry.test.recording.work],
        requirements=run.answers,
        requirement_counts=count_answers(run.answers),
        last_failures=describe_last_failures(run, past_runs),
        green=last_passing_run,
        differences=green.describe_run_differences(run, last_passing_run) if last_passing_run else [],
        charts=trend.build_charts(past_runs),
        past=len(past_runs),
        manager_notes=read_manager_notes(results_directory),
        manager_links=list_manager_links(results_directory),
    )


def format_headline(run: Run, last_passing_run: green.PassingRun | None = None) -> str:
    """Return a one-line summary of a test run, with its test counts and duration.

    If ``last_passing_run`` is given, the duration is compared with that earlier successful run.
    """
    occurring_outcomes = [outcome for outcome in (*OUTCOMES_BY_SEVERITY, Outcome.SKIPPED) if run.count_tests(outcome)]
    if set(occurring_outcomes) <= {Outcome.SKIPPED}:
        return "no test was run"
    counts_text = ", ".join(f"{run.count_tests(outcome)} {outcome.value}" for outcome in occurring_outcomes)
    counts_text += format_row_count(sum(len(test.rows_not_run) for test in run.tests))
    seconds_saved = green.compute_seconds_saved(run, last_passing_run) if last_passing_run else 0.0
    speed_comparison_text = (
        f", {wording.format_duration(abs(seconds_saved))} "
        f"{'faster' if seconds_saved > 0 else 'slower'} than the last green run"
    )
    return f"{counts_text} in {wording.format_duration(run.seconds)}{speed_comparison_text * (abs(seconds_saved) >= 1)}"


def summarise_fault_timings(run: Run) -> list[TimingSummary]:
    """Return statistics on the detection and repair times of all faults that have a time limit."""
    timings_with_limits = [
        fault_timings for _, fault_timings in run.test_and_timings_pairs if fault_timings.fault.limits
    ]
    detection_measurements = [
        (timings.noticed, timings.noticed_limit, timings.noticed_kept) for timings in timings_with_limits
    ]
    repair_measurements = [
        (timings.repaired_after, timings.repaired_limit, timings.repaired_kept)
        for timings in timings_with_limits
        if timings.needed_repair
    ]
    return [
        *_build_timing_summary("Detected", detection_measurements),
        *_build_timing_summary("Repaired", repair_measurements),
    ]


def _build_timing_summary(
    label: str, measurements: Sequence[tuple[float | None, float | None, BudgetVerdict]]
) -> list[TimingSummary]:
    durations = [seconds for seconds, _, _ in measurements if seconds is not None]
    limits = [limit for _, limit, _ in measurements if limit is not None]
    if not durations:
        return []
    over_budget_count = sum(verdict is BudgetVerdict.OVER_BUDGET for _, _, verdict in measurements)
    return [TimingSummary(label, median(durations), max(durations), (min(limits), max(limits)), over_budget_count)]


def _build_anchors(entries: Sequence[ReportEntry]) -> dict[int, str]:
    """Return the HTML anchor of each test that has an evidence page, keyed by test number.

    The evidence page uses the anchor to link back to the report. Anchors are based on test names, because test numbers
    change when runs are merged.
    """
    entries_with_evidence = [entry for entry in entries if any(attempt.evidence for attempt in entry.attempts)]
    test_number_by_evidence_path = {
        get_evidence_path(entry.test.full_name): entry.number for entry in entries_with_evidence
    }
    return {number: evidence_path for evidence_path, number in test_number_by_evidence_path.items()}


def _group_failed_and_flaky_tests(entries: Sequence[ReportEntry]) -> list[list[ReportEntry]]:
    """Return the unsuccessful and flaky tests in groups, most severe first.

    Tests that failed because of the same suite setup or teardown share a group. Every other test has its own group.
    """

    def get_group_key(entry: ReportEntry) -> str:
        reason = entry.attempts[-1].reason
        return (
            f"{entry.test.outcome} {entry.test.run} {reason}"
            if reason.startswith(PARENT_SUITE_FAILURE_PREFIX)
            else str(entry.number)
        )

    failed_or_flaky_entries = [
        entry
        for outcome in (*UNSUCCESSFUL_OUTCOMES, Outcome.FLAKY, Outcome.KNOWN)
        for entry in entries
        if entry.test.outcome is outcome
    ]
    return list(_group_entries(failed_or_flaky_entries, get_group_key).values())


def _group_entries(
    entries: Iterable[ReportEntry], get_key: Callable[[ReportEntry], str]
) -> dict[str, list[ReportEntry]]:
    groups: dict[str, list[ReportEntry]] = {}
    for entry in entries:
        groups.setdefault(get_key(entry), []).append(entry)
    return groups
