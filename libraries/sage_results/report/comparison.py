"""Compares several test runs in a Markdown table, for example runs that used different cluster managers."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence

from sage_results.recording.verdict import UNSUCCESSFUL_OUTCOMES, Outcome
from sage_results.report.finished_test import MAX_REASON_LENGTH, FinishedTest
from sage_results.report.markdown import escape_markdown

FIRST_COLUMN_TITLE = "test"
Z_SCORE_95_PERCENT = 1.959964


def format_comparison_table(runs: Mapping[str, Sequence[FinishedTest]]) -> str:
    """Return a Markdown table that compares test runs, with a row for each test and a column for each run.

    A cell shows the test's duration if it passed, and its outcome otherwise. The reasons for all failures are listed
    below the table.
    """
    tests_by_run_name = {run_name: {test.name: test for test in tests} for run_name, tests in runs.items()}
    test_names = dict.fromkeys(name for tests in tests_by_run_name.values() for name in tests)
    lines = [_format_row(FIRST_COLUMN_TITLE, *map(escape_markdown, runs)), _format_row("---", *["---"] * len(runs))]
    lines += [
        _format_row(escape_markdown(name), *(_format_cell(tests.get(name)) for tests in tests_by_run_name.values()))
        for name in test_names
    ]
    failure_reasons = [
        f"- {escape_markdown(run_name)}, {escape_markdown(name)}: "
        f"{escape_markdown(test.failure_summary[:MAX_REASON_LENGTH])}"
        for name in test_names
        for run_name, tests in tests_by_run_name.items()
        if (test := tests.get(name)) and test.outcome in UNSUCCESSFUL_OUTCOMES
    ]
    return "\n".join([*lines, "", *failure_reasons])


def compute_wilson_interval(passed_count: int, total_count: int) -> tuple[float, float]:
    """Return the 95% Wilson score interval of a pass rate, or (0, 1) if no test ran."""
    if not total_count:
        return 0.0, 1.0
    pass_rate, z_squared = passed_count / total_count, Z_SCORE_95_PERCENT**2
    unscaled_centre = pass_rate + z_squared / (2 * total_count)
    unscaled_half_width = Z_SCORE_95_PERCENT * math.sqrt(
        pass_rate * (1 - pass_rate) / total_count + z_squared / (4 * total_count**2)
    )
    denominator = 1 + z_squared / total_count
    return max(0.0, (unscaled_centre - unscaled_half_width) / denominator), min(
        1.0, (unscaled_centre + unscaled_half_width) / denominator
    )


def format_pass_rate(tests: Sequence[FinishedTest]) -> str:
    """Format the number of passed tests together with the 95% confidence interval of the pass rate."""
    executed_tests = [test for test in tests if test.outcome is not Outcome.SKIPPED]
    passed_count = sum(test.outcome is Outcome.PASSED for test in executed_tests)
    lower_bound, upper_bound = compute_wilson_interval(passed_count, len(executed_tests))
    return f"{passed_count} of {len(executed_tests)} passed, {lower_bound:.0%} to {upper_bound:.0%}"


def _format_cell(test: FinishedTest | None) -> str:
    if test is None:
        return ""
    if test.outcome is Outcome.PASSED:
        return f"{test.seconds:.0f} s"
    return f"**{test.outcome.value}**" if test.outcome in UNSUCCESSFUL_OUTCOMES else test.outcome.value


def _format_row(*cells: str) -> str:
    return f"| {' | '.join(cells)} |"
