"""The suites catch managers that are wrong: three defects of `sage-test defects`, which runs all of them."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from robot.result import Result

from sage_results.recording.verdict import Outcome, determine_test_outcome
from sage_test.running.defects import read_defects

OTHERS = Path(__file__).parents[2] / "other_managers"

pytestmark = pytest.mark.lab


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        pytest.param("the status calls every node running", "should be 'stopped'", marks=pytest.mark.smoke),
        ("a stop leaves the workers", "the state of every node was"),
        ("repairs are only reported", "(waiting for worker-1)"),
    ],
)
def test_a_suite_fails_when_the_managers_are_wrong(run_robot: Callable[..., Result], name: str, expected: str) -> None:
    (defect,) = (one for one in read_defects() if one.name == name)
    suite, _, test = defect.caught_by.partition(" / ")
    (broken,) = run_robot("--test", test, f"robot/{suite}.robot", defect=defect).suite.all_tests
    assert determine_test_outcome(broken.status, broken.message) is Outcome.FAILED, broken.message
    assert expected in broken.message


def test_the_same_suite_passes_when_they_are_right_and_judges_those_that_are_named(
    run_robot: Callable[..., Result], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    notes = tmp_path / "notes"
    monkeypatch.setenv("NOTES", str(notes))
    others = ("--pythonpath", str(OTHERS), "--variable", "MANAGERS:noting_managers")
    (test,) = run_robot(*others, "--test", "Stop Leaves Nothing Behind", "robot/lifecycle.robot").suite.all_tests
    assert test.passed, test.message
    assert notes.read_text().split()[:2] == ["start", "stop"]
