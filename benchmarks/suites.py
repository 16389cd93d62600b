"""The lifecycle suite and the commands around it, as cases to compare with another checkout."""

from __future__ import annotations

from benchmarks.two_checkouts import Case

ROW_SUITE = """*** Settings ***
Resource          {root}/resources/cluster.resource
Suite Setup       Bring The Lab Up
Suite Teardown    Tear Down The Lab

*** Test Cases ***
Row
    The Cluster Is Running
    Fault Should Be Repaired    raylet killed    worker-1    0 s    noticed=3 s    repaired=45 s
"""
CASES = {
    "lifecycle": Case("sage-test run {root}/robot/lifecycle.robot", 0.5),
    "row on a kept lab": Case("sage-test run row.robot", 0.5, {"row.robot": ROW_SUITE}, "sage-lab up --workers 2"),
    "check one suite": Case("sage-test check {root}/robot/lifecycle.robot", 0.5),
    "check all suites": Case("sage-test check {root}/robot", 0.5),
    "plan": Case("sage-test plan {root}/robot/failure.robot", 0.5),
    "search": Case("sage-lab vocabulary raylet", 0.5),
}
