"""A full machine that is too busy to answer gives infra; a manager that hangs on an idle one still fails."""

import pytest
from robot.api import ExecutionResult

from sage_lab import sweep
from sage_lab.doctor.vm import check_user_mode_linux
from sage_results.recording.verdict import Outcome, determine_test_outcome
from tests.support.robot_runs import ROOT, run_module

pytestmark = pytest.mark.lab

NAME = "t-uml-starvation"


def test_a_starved_guest_is_infra_and_a_hang_is_failed(tmp_path):
    if not (uml := check_user_mode_linux()).good:
        pytest.skip(f"{uml.found}: {uml.fix}")
    suite, lab = "tests/integration/sage_lab/starvation.robot", {"SAGE_LAB": NAME, "SAGE_LAB_PROVIDER": "uml"}
    try:
        run_module("robot", "--outputdir", str(tmp_path), suite, cwd=ROOT, seconds=1200, **lab)
    finally:
        sweep(NAME)
    tests = ExecutionResult(str(tmp_path / "output.xml")).suite.tests
    outcomes = [determine_test_outcome(test.status, test.message) for test in tests]
    assert outcomes == [Outcome.FAILED, Outcome.FAILED, Outcome.INFRA], [test.message for test in tests]
