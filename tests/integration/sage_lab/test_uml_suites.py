"""A part of the acceptance suites on full machines: a cluster starts, and faults that containers cannot have."""

from __future__ import annotations

from pathlib import Path

import pytest

from sage_lab import sweep
from sage_lab.doctor.vm import check_user_mode_linux
from tests.support.robot_runs import ROOT, run_module

pytestmark = [pytest.mark.lab, pytest.mark.smoke]

NAME = "t-uml-suites"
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
        done = run_module("robot", *options, *suites, cwd=ROOT, KEEP_LAB="1", **lab)
    finally:
        sweep(NAME)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{len(TESTS)} tests, {len(TESTS)} passed" in done.stdout
