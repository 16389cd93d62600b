"""The suites find the defects of docs/sage.md in SAGE's published managers, and no others."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from sage_lab import sweep
from sage_results.recording.verdict import Outcome
from sage_test.running.run import read_finished_tests
from SageLibrary.sign_off_lists import read_known_failures

pytestmark = pytest.mark.lab

ROOT = Path(__file__).parents[2]
LAB = "t-sage"
RUN_SECONDS = 45 * 60


def test_sages_managers_have_the_recorded_outcomes(tmp_path, request):
    request.addfinalizer(lambda: sweep(LAB))
    page = (ROOT / "docs/sage.md").read_text(encoding="utf-8")
    known = read_known_failures("sage")
    assert {line.ticket for line in known if f"| {line.ticket} |" not in page} == set()
    arguments = page.partition(".venv/bin/sage-test ")[2].partition("\n")[0].split()
    environ = {name: value for name, value in os.environ.items() if name != "SAGE_SOURCE"}
    subprocess.run(
        [Path(sys.executable).with_name("sage-test"), *arguments, "--known-failures", "sage", "--outputdir", tmp_path],
        cwd=ROOT,
        env=environ | {"SAGE_LAB": LAB},
        timeout=RUN_SECONDS,
        check=True,
    )
    tests = read_finished_tests(tmp_path)
    failed = {test.name.removeprefix(f"{test.suite}.") for test in tests if test.outcome is Outcome.KNOWN}
    assert failed == {line.test for line in known}
    assert [test.name for test in tests if test.suite.endswith("Lifecycle") and test.outcome is Outcome.SKIPPED] == []
    assert "% of the managers" in (tmp_path / "run.html").read_text(encoding="utf-8")
