"""A part of the acceptance suites on full machines: a cluster starts, and faults that containers cannot have."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from sage_lab import sweep
from sage_lab.doctor.vm import check_user_mode_linux
from tests.support.robot_runs import ROOT, run_module

pytestmark = [pytest.mark.lab, pytest.mark.smoke]

NAME = "t-uml-suites"
RUN_SECONDS = 1200  # only ends a hang: the suites have their own limits, which grow with the lab's slowdown
TESTS = (
    "Cluster Starts On Clean Nodes",
    "Lab Can Simulate A Kernel Panic",
    "Lab Can Simulate A Clock Jump",
    "Lab Can Simulate A Read-Only Disk",
)


def test_a_cluster_starts_and_machines_break_on_kernels_of_their_own(tmp_path: Path) -> None:
    if not (uml := check_user_mode_linux()).good:
        pytest.skip(f"{uml.found}: {uml.fix}")
    (tmp_path / "two.yaml").write_text("workers: 1\n")
    lab = {"SAGE_LAB": NAME, "SAGE_LAB_PROVIDER": "uml", "SAGE_LAB_TOPOLOGY": str(tmp_path / "two.yaml")}
    options = ["--outputdir", str(tmp_path), "--variable", "WORKER_COUNT:1"]
    options += [word for test in TESTS for word in ("--test", test)]
    suites = ["robot/lifecycle.robot", "robot/machines.robot"]
    try:
        done = run_module("robot", *options, *suites, cwd=ROOT, seconds=RUN_SECONDS, KEEP_LAB="1", **lab)
    finally:
        sweep(NAME)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{len(TESTS)} tests, {len(TESTS)} passed" in done.stdout


PANIC_SUITE = """*** Settings ***
Resource    SageLibrary/cluster.resource
Suite Setup    Bring The Lab Up    workers=1
Suite Teardown    Tear Down The Lab
Test Teardown    Heal Every Fault
*** Test Cases ***
Panics
    Run On Node    worker-1    logger last words && journalctl --sync
    Inject Fault    kernel panic    worker-1
    Fail    on purpose
Shuts Down
    Lab Should Inject And Heal The Fault    orderly reboot    worker-1
    Run On Node    worker-1    journalctl -b -1 | grep -iE 'Reached target.*(shutdown|power)'
Loses Its Name
    Lab Should Inject And Heal The Fault    name unresolvable    the head
"""


def test_the_evidence_of_a_panic_has_the_console_and_the_journal_of_that_boot(tmp_path: Path) -> None:
    if not (uml := check_user_mode_linux()).good:
        pytest.skip(f"{uml.found}: {uml.fix}")
    (tmp_path / "case.robot").write_text(PANIC_SUITE)
    try:
        lab = {"SAGE_LAB": NAME, "SAGE_LAB_PROVIDER": "uml"}
        done = run_module(
            "robot", "-d", str(tmp_path), str(tmp_path / "case.robot"), cwd=ROOT, seconds=RUN_SECONDS, **lab
        )
    finally:
        sweep(NAME)
    assert "3 tests, 2 passed, 1 failed" in done.stdout, done.stdout + done.stderr
    page = (tmp_path / "evidence/Case_Panics/index.html").read_text()
    card, _, log = page.partition('id="moments"')
    assert "Kernel panic" in card
    assert re.search(r"worker-1 system journal .*last words", log)
    assert re.search(r"worker-1 console .*Kernel panic", log.partition("</pre>")[0], re.DOTALL)
