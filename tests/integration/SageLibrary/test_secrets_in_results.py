"""No file of a failed run has a secret of the configuration, although the node's error quotes it."""

import pytest

from sage_lab import sweep
from tests.support.robot_runs import ROOT, run_module

pytestmark = [pytest.mark.lab, pytest.mark.smoke]

LAB, SECRET = "t-secrets-in-results", "kept-from-everyone"
SUITE = f"""
*** Settings ***
Resource          {ROOT}/resources/cluster.resource
Suite Setup       Bring The Lab Up
Suite Teardown    Tear Down The Lab
*** Test Cases ***
Failed Start
    Configure    head.env.DATABASE    %{{MARKED}}
    Configure    head.setup_commands    ["echo no login with %{{MARKED}} >&2; false"]
    Start Background Operation    start
    Background Operation Should End
    The Operation Should Succeed
    [Teardown]    Clean Up After The Test
"""


def test_a_failed_start_leaves_no_secret_in_the_results(tmp_path):
    (tmp_path / "suite.robot").write_text(SUITE)
    try:
        done = run_module("robot", "--outputdir", "out", "suite.robot", cwd=tmp_path, SAGE_LAB=LAB, MARKED=SECRET)
    finally:
        sweep(LAB)
    assert "no login with [secret]" in done.stdout
    assert SECRET not in done.stdout + done.stderr
    files = [path for path in (tmp_path / "out").rglob("*") if path.is_file()]
    assert {"run.json", "run.html", "001-start.json"} <= {path.name for path in files}
    assert [path for path in files if SECRET.encode() in path.read_bytes()] == []
