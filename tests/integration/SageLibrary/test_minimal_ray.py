"""On a slow lab, each test gets the Ray that its tags ask for; and Ctrl-C does not wait for the remaining tests."""

import signal
import subprocess
import sys
import time

import pytest
from robot.api import ExecutionResult

from sage_lab import Lab, Topology
from tests.support.robot_runs import environ, run_module
from tests.support.waiting import wait_for

pytestmark = pytest.mark.lab

SUITE = """*** Settings ***
Resource          SageLibrary/cluster.resource
Suite Setup       Bring The Lab Up With A Running Cluster
Suite Teardown    Tear Down The Lab
Test Tags         minimal-ray

*** Test Cases ***
Tagged
    Optional Servers Should Number    ${TAGGED}
    A Task Should Run On Nodes    @{NODES}

Untagged
    [Tags]    -minimal-ray
    The Cluster Is Running
    The Dashboard Should Answer
    Every Node Should Be As Configured
    Optional Servers Should Number    3

Tagged Again
    Fault Should Be Repaired    raylet killed    worker-1
    Optional Servers Should Number    ${TAGGED}

*** Keywords ***
Optional Servers Should Number
    [Arguments]    ${count}
    ${found}=    Run On Node    head    ps -u sage -o args= -ww | grep -c -e 'monitor[.]py' -e 'client[.]server' || true
    Should Be Equal As Integers    ${found}    ${count}
"""


@pytest.fixture(scope="module")
def lab():
    lab = Lab.up(Topology.of(2, ["new-worker"]), "t-minimal-ray")
    yield lab
    lab.down()


@pytest.mark.parametrize(
    ("slowdown", "variable", "servers"),
    [(2, "RAY_ENVIRONMENT:RAY_AUTH_MODE=token", 0), (2, "FULL_RAY:true", 3), (1.5, "FULL_RAY:false", 3)],
)
def test_only_a_slow_lab_leaves_servers_out_and_only_for_tagged_tests(lab, tmp_path, slowdown, variable, servers):
    (lab.directory / "slowdown").write_text(f"{slowdown}\n")
    (tmp_path / "sizes.robot").write_text(SUITE)
    variables = ("--variable", variable, "--variable", f"TAGGED:{servers}")
    done = run_module("robot", *variables, "sizes.robot", cwd=tmp_path, SAGE_LAB=lab.name)
    assert "3 tests, 3 passed" in done.stdout, done.stdout + done.stderr
    assert lab.run("head", ["ls", "/var/tmp"]).stdout == ""


def test_ctrl_c_inspects_no_node_for_the_remaining_tests(lab, tmp_path):
    remaining = "".join(f"Test {number}\n    Get Ray Session\n" for number in range(200))
    (tmp_path / "long.robot").write_text(
        "*** Settings ***\nLibrary    SageLibrary\nLibrary    OperatingSystem\nSuite Setup    Bring The Lab Up\n"
        f"*** Test Cases ***\nFirst\n    Touch    began\n    Run On Node    head    sleep 20\n{remaining}"
    )
    argv = [sys.executable, "-m", "robot", "long.robot"]
    with subprocess.Popen(argv, cwd=tmp_path, env=environ(SAGE_LAB=lab.name), stdout=subprocess.DEVNULL) as robot:
        wait_for((tmp_path / "began").exists, seconds=60)
        began = time.monotonic()
        lab.run("head", ["python3", "-c", ""])
        one_command = time.monotonic() - began
        robot.send_signal(signal.SIGINT)
        robot.wait(200)
    not_run = ExecutionResult(str(tmp_path / "output.xml")).suite.tests[1:]
    assert len(not_run) == 200
    assert sum(test.elapsed_time.total_seconds() for test in not_run) < 100 * one_command
