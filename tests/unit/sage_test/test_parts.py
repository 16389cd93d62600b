"""`--processes` divides one suite's tests among labs."""

import subprocess
import sys
from pathlib import Path

import pytest
from robot.api import ExecutionResult

from sage_test.running.parts import split_run

HEADER = "*** Settings ***\nResource    SageLibrary/cluster.resource\n*** Test Cases ***\n"


def split(tmp_path, tests, seconds=()):
    (path := tmp_path / "suite.robot").write_text(HEADER + "".join(f"{name}\n{body}\n" for name, body in tests.items()))
    parts = split_run([str(path)], 2, {("Suite", name): time for name, time in zip(tests, seconds, strict=False)})
    return [("".join(key[-1] for key in part.test_keys), part.runs_alone) for part in parts]


def test_measured_times_decide(tmp_path):
    tests = dict.fromkeys("ABCD", "    No Operation")
    assert split(tmp_path, tests, [30, 10, 10, 10]) == [("A", False), ("BCD", False)]
    assert split(tmp_path, tests, [10, 10, 10, 30]) == [("ABC", False), ("D", False)]


def test_a_load_on_the_cpu_and_a_tight_limit_run_alone(tmp_path):
    tests = {
        "A": "    Fault Should Raise No Alarm    cpu hog    worker-1    4 s",
        "B": "    Fault Should Raise No Alarm    lossy    worker-1    4 s",
        "C": "    [Tags]    alone\n    No Operation",
        "D": "    No Operation",
    }
    assert split(tmp_path, tests) == [("B", False), ("D", False), ("AC", True)]


def test_dependent_tests_stay_in_one_process(tmp_path):
    assert split(tmp_path, dict.fromkeys("ABC", "    [Tags]    together\n    No Operation")) == [("ABC", False)]


@pytest.mark.slow
def test_each_test_runs_once_and_nothing_runs_beside_one_that_is_alone(tmp_path):
    (tmp_path / "suite.robot").write_text("""*** Settings ***
Library    OperatingSystem
*** Test Cases ***
Alone
    [Tags]    alone
    Directory Should Not Be Empty    .
A
    Create File    a
    Wait Until Created    b
B
    Create File    b
    Wait Until Created    a
    Fail    a finding
""")
    command = [Path(sys.executable).with_name("sage-test"), "run", "--processes", "2", "suite.robot"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    a, b, alone = ExecutionResult(tmp_path / "results/output.xml").suite.tests
    assert [(test.name, test.status) for test in (a, b, alone)] == [("A", "PASS"), ("B", "FAIL"), ("Alone", "PASS")]
    assert alone.start_time >= max(a.end_time, b.end_time)
