"""A sign-off does not pass because a later run of fewer tests has replaced a failure."""

import subprocess
import sys

import pytest

SUITE = """*** Settings ***
Library    SageLibrary
*** Test Cases ***
Good
    Should Be Equal    a    a
Bad
    Should Be Equal    ${STATE}    fixed
"""


@pytest.mark.slow
@pytest.mark.parametrize(("selection", "status"), [(["--test", "Good"], 2), ([], 0)])
def test_a_failure_must_have_run_again(tmp_path, selection, status):
    def run(*arguments):
        return subprocess.run([sys.executable, "-m", *arguments], cwd=tmp_path, capture_output=True, check=False)

    (tmp_path / "case.robot").write_text(SUITE)
    (tmp_path / "list.csv").write_text("requirement,test\nR1,Good\n")
    assert run("robot", "-d", "out", "-v", "STATE:broken", "case.robot").returncode == 1
    assert run("robot", "-d", "out", "-v", "STATE:fixed", *selection, "case.robot").returncode == 0
    done = run("sage_test.running.cli", "verdict", "out", "--requirement-list", "list.csv")
    assert (done.returncode, b"replaced failures" in done.stderr) == (status, bool(status)), done
