"""Tests that are run again: every attempt is kept, who passed late is flaky, and the gravest of the failures counts."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import pytest
from robot import run
from robot.api import ExecutionResult
from robot.result import TestCase as Test

from sage_results.recording.verdict import Outcome, determine_test_outcome
from sage_test.running.attempts import merge_output_files, rerun_failed_tests, set_aside_old_results


def attempts(tmp_path: Path, steps: Sequence[str]) -> list[Path]:
    """The outputs of one test that did this and then that."""
    outputs = []
    for number, step in enumerate(steps, start=1):
        suite = tmp_path / "one.robot"
        suite.write_text(f"*** Test Cases ***\nTest\n    [Tags]    mine\n    {step}\n")
        directory = tmp_path / "out" / f"attempt-{number}"
        run(str(suite), outputdir=str(directory), console="none")
        outputs.append(directory / "output.xml")
    return outputs


def merged(tmp_path: Path, steps: Sequence[str]) -> Test:
    merge_output_files(attempts(tmp_path, steps), tmp_path / "out")
    return next(iter(ExecutionResult(tmp_path / "out" / "output.xml").suite.all_tests))


def test_who_passes_late_is_flaky_and_shows_each_attempt(tmp_path: Path) -> None:
    test = merged(tmp_path, ["Fail    the state was 'lost'", "Fail    InfraError: no answer", "No Operation"])
    assert test.passed
    assert set(test.tags) == {"mine", "flaky"}
    assert test.message.splitlines()[0] == "attempt 1 failed, attempt 2 was infra, attempt 3 passed"
    assert "attempt 1 failed (attempt-1/log.html):\n    the state was 'lost'" in test.message
    assert "attempt 2 was infra (attempt-2/log.html):\n    InfraError: no answer" in test.message
    assert determine_test_outcome(test.status, test.message, test.tags) is Outcome.FLAKY


def test_who_was_left_out_at_first_is_not_flaky(tmp_path: Path) -> None:
    test = merged(tmp_path, ["Fail    Test execution stopped due to a fatal error.", "No Operation"])
    assert determine_test_outcome(test.status, test.message, test.tags) is Outcome.PASSED


@pytest.mark.slow
@pytest.mark.parametrize(
    ("steps", "outcome"),
    [
        (["Fail    InfraError: no answer", "Fail    InfraError: still none"], Outcome.INFRA),
        (["Fail    InfraError: no answer", "Fail    the state was 'lost'"], Outcome.FAILED),
        (["Fail    the state was 'lost'", "Fail    InfraError: no answer"], Outcome.FAILED),
        (["Fail    the state was 'lost'", "Skip    this lab cannot"], Outcome.FAILED),
        (["Fail    InconclusiveError: nothing to kill", "Fail    InfraError: no answer"], Outcome.INFRA),
    ],
)
def test_the_gravest_of_all_attempts_counts(tmp_path: Path, steps: list[str], outcome: Outcome) -> None:
    test = merged(tmp_path, steps)
    assert test.failed
    assert determine_test_outcome(test.status, test.message, test.tags) is outcome
    assert "*HTML*" not in test.message
    assert set(test.tags) - {"mine"} == (set() if outcome is Outcome.FAILED else {f"verdict-{outcome.value}"})


def test_nothing_is_run_again_when_all_passed(tmp_path: Path) -> None:
    output = attempts(tmp_path, ["No Operation"])[0]
    rerun_failed_tests(output.parent, [], ["no-such-suite"], 3)
    assert not list(output.parent.glob("attempt-*"))


@pytest.mark.parametrize("has_new_results", [False, True])
def test_an_exception_leaves_old_results_apart(has_new_results: bool, tmp_path: Path) -> None:
    output_path = tmp_path / "output.xml"
    output_path.write_text("old")

    def run_until_interrupted() -> None:
        if has_new_results:
            output_path.write_text("new")
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt), set_aside_old_results(tmp_path):
        run_until_interrupted()
    assert output_path.exists() is has_new_results
    assert (tmp_path / ".earlier/output.xml").read_text() == "old"
