"""A run answers a list of requirements, and says which managers it tested and which failures are gone."""

import json
import re

import pytest

from sage_cli import VERSION
from tests.support.robot_runs import ROOT, run_module

pytestmark = pytest.mark.slow

SUITE = """*** Settings ***
Resource    SageLibrary/cluster.resource
*** Variables ***
${FIXED}    yes
*** Keywords ***
It Is Fixed
    Should Be Equal    %{IS_FIXED=no}    ${FIXED}
*** Test Cases ***
Good
    [Tags]    pair    alone
    Should Be True    1
Bad
    It Is Fixed
Skipped
    Skip    later
"""
OTHER = "*** Test Cases ***\nLeft Out\n    [Tags]    pair    slow\n    Should Be True    1\n"
LIST = """requirement;text;test;tag
by name;<b>;good;
by tag;;;alone
mixed;;Good;
mixed;;Bad;
skipped;;Skip*;
deselected;;;pair
shipped;;Dashboard Answers;
open;;;
"""
STATES = {
    **dict.fromkeys(["by name", "by tag"], "passed"),
    "mixed": "failed",
    **dict.fromkeys(["skipped", "deselected", "shipped"], "not run"),
    "open": "without a test",
}


@pytest.fixture
def sage_test(tmp_path):
    for name, text in {"own.robot": SUITE, "other.robot": OTHER, "list.csv": LIST}.items():
        (tmp_path / name).write_text(text)

    def run(command, *options, listed="list.csv"):
        arguments = [command, "-v", f"REQUIREMENT_LIST:{listed}", *options, "own.robot", "other.robot"]
        return run_module("sage_test.running.cli", *arguments, cwd=tmp_path)

    return run


@pytest.mark.parametrize("options", [(), ("--rerun", "1"), ("--processes", "2")], ids=["plain", "rerun", "parallel"])
def test_the_page_and_both_summaries_answer_each_requirement(tmp_path, sage_test, options):
    assert (
        "requirements: 1 failed, 3 not run, 1 without a test, 2 passed"
        in sage_test("run", "-e", "slow", *options).stdout
    )
    verdict = ["verdict", "results/output.xml", "--json", "s.json", "--markdown", "s.md"]
    run_module("sage_test.running.cli", *verdict, cwd=tmp_path)
    summary, markdown = json.loads((tmp_path / "s.json").read_text()), (tmp_path / "s.md").read_text()
    page = (tmp_path / "results/run.html").read_text()
    assert {one["name"]: one["state"] for one in summary["requirements"]} == STATES
    assert dict(re.findall(r'<tr><td><b>(.*?)</b>[^<]*</td><td><b class="\w+">(.*?)</b>', page)) == STATES
    assert "| deselected | not run | Left Out: not in this run |" in markdown
    assert summary["managers"].startswith(f"sage_cluster {VERSION} in {ROOT}/libraries/sage_cluster, ")
    assert summary["managers"] in page


SELECTIONS = pytest.mark.parametrize(
    ("selection", "verdict", "status"), [(("-e", "slow"), "inconclusive", 4), ((), "passed", 0)], ids=["part", "whole"]
)


@pytest.fixture
def without_failures(tmp_path, sage_test, monkeypatch):
    monkeypatch.setenv("IS_FIXED", "yes")
    (tmp_path / "list.csv").write_text("requirement,test,tag\nboth suites,,pair\nmanual,,\n")
    (tmp_path / "other.robot").write_text(
        f"*** Settings ***\nResource    SageLibrary/cluster.resource\n{OTHER}Stays\n    Should Be True    1\n"
    )


def assert_all_outputs_say(directory, verdict, status):
    done = run_module("sage_test.running.cli", "verdict", "results/output.xml", "--json", "s.json", cwd=directory)
    assert (done.returncode, json.loads((directory / "s.json").read_text())["verdict"]) == (status, verdict)
    assert ("both suites: Left Out: not in this run" in done.stdout) is bool(status)
    assert verdict in re.search("<title>(.*)</title>", (directory / "results/run.html").read_text())[1].lower()
    assert not (status and (directory / "results/last-green.json").exists())


@SELECTIONS
@pytest.mark.parametrize("options", [(), ("--rerun", "1"), ("--processes", "2")], ids=["plain", "rerun", "parallel"])
@pytest.mark.usefixtures("without_failures")
def test_a_run_passes_only_if_all_requirements_were_run(tmp_path, sage_test, options, selection, verdict, status):
    assert sage_test("run", *selection, *options).returncode == status
    assert_all_outputs_say(tmp_path, verdict, status)


@SELECTIONS
@pytest.mark.usefixtures("without_failures")
def test_plain_robot_passes_only_if_all_requirements_were_run(tmp_path, selection, verdict, status):
    options = ["-d", "results", "-v", "REQUIREMENT_LIST:list.csv", *selection]
    assert run_module("robot", *options, "own.robot", "other.robot", cwd=tmp_path).returncode == bool(status)
    assert_all_outputs_say(tmp_path, verdict, status)


@pytest.mark.parametrize("listed", [["-v", "REQUIREMENT_LIST:list.csv"], []], ids=["list", "no list"])
@pytest.mark.usefixtures("without_failures")
def test_plain_pabot_refuses_a_list(tmp_path, listed):
    options = ["--no-pabotlib", "-d", "results", "-e", "slow", *listed]
    assert bool(run_module("pabot.pabot", *options, "own.robot", "other.robot", cwd=tmp_path).returncode) is bool(
        listed
    )
    assert ("sage-test run --processes" in (tmp_path / "results/output.xml").read_text()) is bool(listed)


@SELECTIONS
@pytest.mark.usefixtures("without_failures")
def test_shards_leave_the_requirements_to_their_merge(tmp_path, sage_test, selection, verdict, status):
    for number in "12":
        assert sage_test("run", "--shard", f"{number}/2", "--outputdir", number, *selection).returncode == 0
    assert run_module("sage_test.running.cli", "merge", "1", "2", cwd=tmp_path).returncode == status
    assert_all_outputs_say(tmp_path, verdict, status)


def test_a_failure_is_gone_only_if_its_test_passes(tmp_path, sage_test, monkeypatch):
    def list_last_failures(*options):
        sage_test("run", *options)
        return re.findall(r"<li>([a-z ]+): Own &amp; Other.Own.Bad<", (tmp_path / "results/run.html").read_text())

    assert list_last_failures() == []
    assert list_last_failures() == ["still failed"]
    (tmp_path / "own.robot").write_text(f"\n{SUITE}")
    monkeypatch.setenv("IS_FIXED", "yes")
    assert list_last_failures("-v", "SEED:1", "-v", "UNUSED:1") == ["gone"]
    monkeypatch.delenv("IS_FIXED")
    run_module("sage_test.running.cli", "verdict", "results/output.xml", "--markdown", "s.md", cwd=tmp_path)
    assert "- gone: " in (tmp_path / "s.md").read_text()


@pytest.mark.parametrize(
    ("old", "new", "options"),
    [
        ("    It Is Fixed", "    Should Be True    1", []),
        ("Should Be Equal", "Should Not Be Equal", []),
        ("}    yes", "}    no", []),
        ("", "", ["-v", "FIXED:no"]),
    ],
    ids=["step", "keyword", "variable", "option"],
)
def test_a_failure_is_not_gone_after_an_edit(tmp_path, sage_test, old, new, options):
    sage_test("run")
    (tmp_path / "own.robot").write_text(SUITE.replace(old, new))
    sage_test("run", *options)
    assert "<li>passed with other steps or values: " in (tmp_path / "results/run.html").read_text()


def test_check_names_only_the_entry_that_matches_nothing(tmp_path, sage_test):
    assert sage_test("check").returncode == sage_test("check", listed="sage").returncode == 0
    (tmp_path / "list.csv").write_text(LIST.replace("Bad", "Badd"))
    done = sage_test("check")
    assert done.returncode == 1
    assert re.findall(r"cell (\w+): the test '(\w+)' matches nothing", done.stdout + done.stderr) == [("C5", "Badd")]


def test_a_run_whose_list_cannot_be_read_does_not_pass(sage_test):
    done = sage_test("run", "-v", "FIXED:no", listed="missing.csv")
    assert done.returncode == 4
    assert "missing.csv cannot be read" in done.stdout
