"""Whose fault a failure is, by what makes it go away."""

from __future__ import annotations

import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from sage_results.recording.verdict import Outcome
from sage_results.report.finished_test import FinishedTest
from sage_test.running.investigation import (
    UNCHANGED_VARIANT_NAME,
    FailureRate,
    describe_likely_cause,
    investigate_failure,
)

SUITE = """*** Settings ***
Library    SageLibrary
*** Test Cases ***
One
    Should Be Equal    1    %s
"""
ALL, NONE = FailureRate(3, 3), FailureRate(0, 3)


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        ({UNCHANGED_VARIANT_NAME: FailureRate(1, 3), "Ray 1": NONE}, "intermittent"),
        ({UNCHANGED_VARIANT_NAME: NONE, "Ray 1": NONE}, "intermittent"),
        ({UNCHANGED_VARIANT_NAME: FailureRate(0, 0), "Ray 1": NONE}, "unknown"),
        ({UNCHANGED_VARIANT_NAME: ALL, "the managers of a": NONE, "Ray 1": ALL}, "it passes with the managers of a:"),
        (
            {UNCHANGED_VARIANT_NAME: ALL, "the managers of a": FailureRate(0, 0), "Ray 1": FailureRate(1, 3)},
            "unknown: nothing that was tried fixes it, but the managers of a could not",
        ),
        ({UNCHANGED_VARIANT_NAME: ALL, "Ray 1": ALL}, "the suites, managers and Ray of the last green run do not"),
    ],
)
def test_what_made_the_difference_is_blamed(found: dict[str, FailureRate], expected: str) -> None:
    assert describe_likely_cause(found).startswith(expected)


@pytest.mark.slow
@pytest.mark.nightly
def test_a_suite_that_was_changed_is_found(
    sage_test: Callable[..., subprocess.CompletedProcess[str]], tmp_path: Path
) -> None:
    def git(*words: str) -> None:
        subprocess.run(["git", "-c", "user.name=x", "-c", "user.email=x@x", *words], cwd=tmp_path, check=True)

    (tmp_path / "one.robot").write_text(SUITE % 1)
    git("init", "--quiet")
    git("add", "one.robot")
    git("commit", "--quiet", "--message", "it passes")
    assert sage_test("run", "one.robot").returncode == 0
    (tmp_path / "one.robot").write_text(SUITE % 2)
    assert sage_test("run", "one.robot").returncode == 1
    heading, *lines = sage_test("investigate", "--times", "2").stdout.splitlines()
    assert heading.startswith("One.One: 1 != 2")
    lines = [line for line in lines if line.startswith("  ")]
    assert lines[0] == "  as it is: failed 2 of 2 times"
    assert lines[1].startswith("  the suites of ")
    assert lines[1].endswith(": failed 0 of 2 times")
    assert lines[-1].startswith("  it passes with the suites of ")


def test_an_interrupt_ends_the_investigation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sage_test.running.investigation.run_robot", lambda *_: 253)
    (tmp_path / "one.robot").touch()
    test = FinishedTest("One.One", Outcome.FAILED, 1.0, message="", place="one.robot:2")
    with pytest.raises(KeyboardInterrupt):
        investigate_failure(test, {}, 1, tmp_path, tmp_path)
