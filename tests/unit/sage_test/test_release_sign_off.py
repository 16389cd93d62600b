"""A release is signed off over several runs, with its known failures, through the commands."""

import json
import shutil
from xml.etree import ElementTree as ET

import pytest

from tests.support.robot_runs import ROOT, run_module

pytestmark = pytest.mark.slow

SUITE = """*** Settings ***
Resource    SageLibrary/cluster.resource
*** Test Cases ***
Anywhere
    Should Be True    1
Machines
    [Tags]    big
    Skip If    '%{KIND=}' != 'machines'    Needs machines.
    Should Be True    1
Containers
    [Tags]    big    other
    Skip If    '%{KIND=}' == 'machines'    Needs containers.
    Should Be True    1
Issue #4711
    [Documentation]    See <INC-4711>
    Should Be Equal    %{STATE=lost}    running
"""
FILES = {
    "own.robot": SUITE,
    "list.csv": "requirement,Priority,test,tag\nR1,must,Anywhere,\nR2,,,big\nR3,,Issue #4711,\n",
    "known.csv": "test,ticket,message\nIssue #4711,BUG-7,lost != running\n",
}
KNOWN = ("--known-failures", "known.csv")
LISTS = ("--requirement-list", "list.csv", *KNOWN)


@pytest.fixture(autouse=True)
def files(tmp_path):
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)


def test_two_labs_and_a_known_bug_are_signed_off_afterwards(sage_test, tmp_path):
    for kind in ("containers", "machines"):
        done = sage_test("run", "-d", kind, "own.robot", KIND=kind, ROBOT_OPTIONS="--metadata Build:RC-1")
        assert done.returncode == 1
    assert sage_test("verdict", "containers", *LISTS).returncode == 4
    assert sage_test("verdict", "containers", "machines").returncode == 1
    outputs = ("--json", "s.json", "--junit", "s.xml", "--markdown", "s.md")
    for command in (("verdict", *outputs), ("merge",)):
        done = sage_test(*command, "containers", "machines", *LISTS)
        assert done.returncode == 0, done.stdout + done.stderr
        assert "(4 passed, 2 known)" in done.stdout
        assert "requirements: 1 accepted, 2 passed" in done.stdout
    for name in ("s.json", "s.xml", "s.md", "results/run.html"):
        text = (tmp_path / name).read_text()
        assert all(words in text for words in ("BUG-7", "INC-4711", "RC-1")), name
        assert name == "s.json" or "<INC" not in text
    assert json.loads((tmp_path / "s.json").read_text())["requirements"][0]["text"] == "(Priority: must)"
    junit = ET.parse(tmp_path / "s.xml").getroot()
    assert [junit.get(name) for name in ("tests", "failures", "skipped")] == ["6", "0", "2"]
    assert junit.find(".//property[@name='tag']").get("value") == "big"
    assert sage_test("verdict", "results").returncode == 0
    (tmp_path / "machines/run.json").unlink()
    (tmp_path / "machines/recordings.json").unlink()
    assert "keep the whole directory" in sage_test("verdict", "containers", "machines", *LISTS).stderr


def test_a_list_given_afterwards_knows_the_tests_that_were_left_out(sage_test):
    assert sage_test("run", "-e", "other", "own.robot", *KNOWN, KIND="machines").returncode == 0
    done = sage_test("verdict", "results", "--requirement-list", "list.csv")
    assert (done.returncode, "Containers: not in this run" in done.stdout) == (4, True)


@pytest.mark.parametrize(("state", "status"), [("lost", 0), ("stopped", 1), ("running", 1)])
def test_every_runner_accepts_only_the_known_failure(sage_test, tmp_path, state, status):
    assert (
        run_module("robot", "-v", "KNOWN_FAILURES:known.csv", "own.robot", cwd=tmp_path, STATE=state).returncode
        == status
    )
    done = sage_test("run", "--repeat", "2", "--rerun", "1", "-t", "Issue #4711", *KNOWN, "own.robot", STATE=state)
    assert done.returncode == status, done.stdout + done.stderr
    assert ("remove known.csv, row 2" in done.stdout) == (state == "running")
    assert f"<title>{'failed' if status else 'passed'}" in (tmp_path / "results/run.html").read_text()


def test_runs_of_different_managers_are_refused(sage_test, tmp_path):
    shutil.copytree(ROOT / "libraries/sage_cluster", tmp_path / "candidate/sage_cluster")
    run = ("run", "-t", "Anywhere", "own.robot", "-d")
    sage_test(*run, "installed")
    sage_test(*run, "same", "--managers", "candidate")
    assert "candidate/sage_cluster" in (tmp_path / "same/run.html").read_text()
    assert sage_test("verdict", "installed", "same").returncode == 0
    (tmp_path / "candidate/sage_cluster/more.py").touch()
    sage_test(*run, "other", "--managers", "candidate")
    for command in ("verdict", "merge"):
        done = sage_test(command, "installed", "other")
        assert (done.returncode, "different managers" in done.stderr) == (2, True)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        (("--managers", "candidat"), "no directory that has sage_cluster"),
        (("--requirement-list", "lists.csv"), "cannot be read"),
        (("--requirement-list", ""), "exactly one file"),
        (("--known-failures", "list.csv"), "no column 'ticket'"),
        (("-t", "Anywhere", "-t", "Machine"), "'Machine' matches no test"),
        (("-t", "Anywhere", "-v", "KNOWN_FAILURE:known.csv"), "did you mean KNOWN_FAILURES"),
    ],
)
def test_a_slip_in_the_options_does_not_pass(sage_test, options, words):
    done = sage_test("run", *options, "own.robot", STATE="running")
    assert done.returncode
    assert words in done.stdout + done.stderr


def test_shards_must_divide_the_same_tests(sage_test):
    for name, options in {"1": ("1/2",), "2": ("2/2",), "fewer": ("2/2", "-e", "other")}.items():
        assert sage_test("run", "-d", name, "--shard", *options, "own.robot", STATE="running").returncode == 0
    assert sage_test("merge", "1", "2").returncode == 0
    done = sage_test("merge", "1", "fewer")
    assert (done.returncode, "divided different tests" in done.stdout) == (4, True)


def test_a_shard_without_a_test_and_a_logged_error_spoil_no_merge(sage_test, tmp_path):
    settings = "*** Settings ***\nSuite Setup    Log    connection reset    ERROR\n"
    (tmp_path / "two.robot").write_text(f"{settings}*** Test Cases ***\nA\n    No Operation\nB\n    No Operation\n")
    for number in "123":
        assert sage_test("run", "-d", number, "--shard", f"{number}/3", "two.robot").returncode == 0
    assert sage_test("merge", *"123").returncode == 0
    assert sage_test("run", "--shard", "1/3", "-i", "misspelt", "two.robot").returncode


def test_a_dry_run_has_no_verdict(sage_test, tmp_path):
    assert run_module("robot", "--dryrun", "-d", "results", "own.robot", cwd=tmp_path).returncode == 0
    done = sage_test("verdict", "results")
    assert (done.returncode, "dry run" in done.stderr) == (2, True)


def test_no_earlier_state_answers_for_todays(sage_test, tmp_path):
    for name, build in (("results", "RC-1"), ("results/new", "RC-2")):
        sage_test("run", "-d", name, "own.robot", STATE="running", ROBOT_OPTIONS=f"--metadata Build:{build}")
    assert "builds RC-1, RC-2" in sage_test("verdict", "results", "results/new").stderr
    assert "newer runs in results/new" in sage_test("verdict", "results").stderr
    (tmp_path / "list.csv").write_text("requirement,tag\nR1,other\n")
    verdict = ("verdict", "results/output.xml", "--requirement-list", "list.csv")
    (tmp_path / "own.robot").write_text(f"{SUITE}Unrelated\n    No Operation\n")
    assert sage_test(*verdict).returncode == 0
    (tmp_path / "own.robot").write_text(f"{SUITE}Later\n    [Tags]    other\n    No Operation\n")
    assert "Later: not in this run" in sage_test(*verdict).stdout
    (tmp_path / "known.csv").write_text("test,ticket,message\nAnywhere,BUG-7,failed\n")
    assert "would excuse other failures" in sage_test(*verdict, *KNOWN).stderr
