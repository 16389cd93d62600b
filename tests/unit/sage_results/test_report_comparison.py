"""Finished runs side by side."""

from __future__ import annotations

from pathlib import Path

import pytest
from click.testing import CliRunner

from sage_results.recording.verdict import Outcome
from sage_results.report.comparison import compute_wilson_interval, format_comparison_table
from sage_results.report.finished_test import FinishedTest
from sage_results.report.summary import format_results_as_markdown
from sage_test.running.cli import main


def ended(name: str, outcome: Outcome, message: str = "") -> FinishedTest:
    return FinishedTest(name, outcome, 12.3, message=message)


def test_what_a_colon_leads_to_belongs_to_the_reason() -> None:
    failed = ended("Starts", Outcome.FAILED, "'start' failed:\n  worker-1 is unregistered\n  worker-2 is unregistered")
    assert failed.failure_summary == "'start' failed: worker-1 is unregistered"


def test_a_row_for_each_test_and_the_reason_of_each_failure() -> None:
    table = format_comparison_table(
        {
            "ours": [ended("Starts", Outcome.PASSED), ended("Stops", Outcome.PASSED)],
            "theirs": [ended("Stops", Outcome.FAILED, "a | b was left\nand more"), ended("Scales", Outcome.SKIPPED)],
        }
    )
    assert table.splitlines() == [
        "| test | ours | theirs |",
        "| --- | --- | --- |",
        "| Starts | 12 s |  |",
        "| Stops | 12 s | **failed** |",
        "| Scales |  | skipped |",
        "",
        "- theirs, Stops: a \\| b was left",
    ]


def test_a_directory_without_a_run_is_named(tmp_path: Path) -> None:
    result = CliRunner().invoke(main, ["compare", str(tmp_path)])
    assert result.exit_code == 2
    assert f"{tmp_path} has no output.xml, so no run ended there" in result.output


@pytest.mark.parametrize(
    ("passed", "ran", "low", "high"),
    [(0, 0, 0, 1), (10, 10, 0.7225, 1), (0, 10, 0, 0.2775), (9, 10, 0.5958, 0.9821), (198, 200, 0.9643, 0.9972)],
)
def test_wilsons_interval(passed: int, ran: int, low: float, high: float) -> None:
    assert compute_wilson_interval(passed, ran) == pytest.approx((low, high), abs=1e-4)


def test_the_summary_keeps_the_capitals_of_an_acronym() -> None:
    assert "CPU" in format_results_as_markdown([ended("Starts", Outcome.INFRA)], "Run")
