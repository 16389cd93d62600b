"""The lifecycle suite on a machine whose processors are taken: a starved lab is never blamed on the cluster."""

from __future__ import annotations

import os
import subprocess
import sys
from contextlib import ExitStack

import pytest
from robot.api import ExecutionResult

from sage_lab import sweep
from sage_results.recording.verdict import Outcome, determine_test_outcome
from tests.support.robot_runs import ROOT, environ

pytestmark = pytest.mark.lab

LAB = "t-under-load"
LOOPS_PER_PROCESSOR = 6
RUN_SECONDS = 1800


def test_lifecycle_passes_or_is_infra_beside_heavy_cpu_load(tmp_path):
    command = [sys.executable, "-m", "robot", "--outputdir", str(tmp_path), "robot/lifecycle.robot"]
    with ExitStack() as cleanup:
        cleanup.callback(sweep, LAB)
        for _ in range(LOOPS_PER_PROCESSOR * len(os.sched_getaffinity(0))):
            loop = cleanup.enter_context(subprocess.Popen(["sh", "-c", "while :; do :; done"]))
            cleanup.callback(loop.kill)
        subprocess.run(command, cwd=ROOT, env=environ(SAGE_LAB=LAB), timeout=RUN_SECONDS, check=False)
    tests = list(ExecutionResult(str(tmp_path / "output.xml")).suite.all_tests)
    outcomes = {test.name: determine_test_outcome(test.status, test.message) for test in tests}
    assert set(outcomes.values()) & {Outcome.PASSED, Outcome.INFRA}
    allowed = {Outcome.PASSED, Outcome.INFRA, Outcome.SKIPPED}
    assert {test.name: test.message for test in tests if outcomes[test.name] not in allowed} == {}
