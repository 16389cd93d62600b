"""Judges finished runs, and prints their verdict."""

from __future__ import annotations

import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import click

from sage_results.recording.account import NO_SCOPE, Scope
from sage_results.recording.findings import APPLICATION_NAME_METADATA_KEY, CAVEAT_METADATA_KEYS, build_findings
from sage_results.recording.history import HISTORY_FILE_NAME, read_past_runs
from sage_results.recording.judgement import judge
from sage_results.recording.metadata import MANAGERS_METADATA_KEY, read_run_metadata
from sage_results.recording.requirements import count_answers
from sage_results.recording.text import disarm_runner_commands, to_single_line
from sage_results.recording.verdict import EXIT_STATUS_BY_OUTCOME, compute_overall_verdict, explain_verdict
from sage_results.report import summary
from sage_results.report.console import format_findings
from sage_results.report.finished_test import FinishedTest
from sage_results.report.last_failures import NOT_RUN_PREFIX, describe_last_failures
from sage_results.report.runs import FinishedRun, join_runs, make_account


@dataclass(frozen=True)
class JudgedRuns:
    """All that the console and the summaries show."""

    title: str
    tests: list[FinishedTest]
    sign_off: summary.SignOff

    @property
    def exit_status(self) -> int:
        return EXIT_STATUS_BY_OUTCOME[compute_overall_verdict(test.outcome for test in self.tests)]


def judge_runs(output_paths: Sequence[Path], lists: Scope = NO_SCOPE) -> JudgedRuns:
    """Judge runs as one. A list in ``lists`` replaces those that the runs had. Raises click.UsageError."""
    runs = [FinishedRun.read(path) for path in output_paths]
    managers = "; ".join(dict.fromkeys(run.managers for run in runs if run.managers))
    is_sign_off = len(runs) > 1 or bool(lists.requirements)
    results, scope = join_runs(runs, lists, is_whole=is_sign_off)
    judgement = judge(make_account(results, scope))
    last_failures = [
        line
        for run in runs
        for record in run.records
        for past_runs in [read_past_runs(run.path.with_name(HISTORY_FILE_NAME), record.suite)]
        for line in describe_last_failures(record, past_runs).lines
    ]
    present = {f"{NOT_RUN_PREFIX}{test.full_name}" for run in runs for record in run.records for test in record.tests}
    if is_sign_off and (
        lost := [one for one in last_failures if one.startswith(NOT_RUN_PREFIX) and one not in present]
    ):
        raise click.UsageError(f"a later run has replaced failures; {'; '.join(lost)}")
    metadata = read_run_metadata(results.suite)
    for key in (MANAGERS_METADATA_KEY, *CAVEAT_METADATA_KEYS):
        metadata.pop(key, None)
    sign_off = summary.SignOff(managers, judgement.answers, last_failures if len(runs) == 1 else [], metadata)
    return JudgedRuns(results.suite.name, judgement.tests, sign_off)


def print_verdict(judged: JudgedRuns, *, has_details: bool = False) -> None:
    """Print the verdict, each test that did not pass, and the count of requirements."""
    tests, sign_off = judged.tests, judged.sign_off
    verdict = compute_overall_verdict(test.outcome for test in tests)
    explanation = explain_verdict(tests) if tests else "no test was run"
    on_lab = f" on lab {to_single_line(labs)}" if (labs := summary.describe_labs(tests)) else ""
    click.echo(f"verdict: {verdict.value.upper()}: {explanation} ({summary.format_outcome_counts(tests)}){on_lab}")
    for test, reason in summary.list_remarkable_tests(tests):
        _print_test_outcome(test.outcome.value, test.label, reason)
    for line in summary.list_not_run(tests):
        _print_test_outcome("not run", line)
    for line in summary.list_not_checked(tests):
        _print_test_outcome("not checked", line)
    if sign_off.answers:
        click.echo(f"requirements: {count_answers(sign_off.answers)}, with {to_single_line(sign_off.managers)}")
    if has_details:
        _print_details(tests, is_trial=APPLICATION_NAME_METADATA_KEY in sign_off.metadata)
    if os.environ.get("GITHUB_ACTIONS") == "true":
        click.echo("\n".join(summary.format_github_annotations(tests)))


def _print_details(tests: Sequence[FinishedTest], *, is_trial: bool) -> None:
    findings = build_findings(
        (test.short_name, rows[0].outcome if len(test.rows) > 1 else test.outcome, test.message, rows)
        for test in tests
        if test.rows or is_trial
        for rows in [[row] for row in test.rows] or [[]]
    )
    for line in format_findings([replace(one, names_options=is_trial) for one in findings], has_details=True):
        click.echo(disarm_runner_commands(line))


def _print_test_outcome(outcome: str, *details: str) -> None:
    """Print a test's outcome on one line, in a form that GitHub Actions cannot mistake for a command."""
    click.echo(disarm_runner_commands(f"  {to_single_line(': '.join([outcome, *details]))}"))
