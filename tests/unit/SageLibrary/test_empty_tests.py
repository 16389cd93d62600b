"""A test that has lost a check by a slip is inconclusive; one that has no check gets a note."""

import pytest

from sage_results.recording.verdict import Outcome
from sage_results.report.finished_test import FinishedTest
from sage_results.report.outputs import read_robot_output
from tests.support.robot_runs import run_module

MANAGERS = """
from unittest.mock import MagicMock
from robot.libraries.BuiltIn import BuiltIn
from sage_cluster import OperationResult

def play_the_managers():
    context = BuiltIn().get_library_instance("SageLibrary").context
    context._cluster = MagicMock()
    context.cluster.workers.stop_workers.return_value = OperationResult("stop workers")
    context.cluster.start_cluster.return_value = OperationResult("start cluster")
"""
BODY_AND_NOTE_BY_TEST = {
    "Then The Dashboard Should Answer": ("Should Be True    1", "is a test's name"),
    "那么 操作应成功": ("Should Be True    1", "is a test's name"),
    "No Check": ("When Stop Workers; Log    done", "has no step that checks"),
    "Precondition": ("Then Should Be True    1; And The Cluster Is Running", "starts or stops the nodes itself"),
    "前提": ("那么 集群在运行; Should Be True    1", "starts or stops the nodes itself"),
    "In The Text": ("[Documentation]    Why.; ...    Node Should Be    head    stopped; Log    1", "[Documentation]"),
    "In The Tags": ("[Tags]    log    操作应成功; Should Be True    1", "part of [Tags]"),
    "No Dollar": ("VAR    ${node}    a; Should Not Contain    a    {node}", "write '${node}'"),
    "A Template": ("Should Not Contain    a    {name}", ""),
    "Two Cells": ("Should Be True    1    == 2", "not part of the condition"),
    "A Comment": ("Should Not Contain Any    a    b    #2    a", "begins a comment"),
    "Second Given": ("Then Should Be True    1; Given The Cluster Is Running", ""),
}


@pytest.mark.slow
def test_a_run_says_what_a_test_did_not_check(tmp_path):
    (tmp_path / "managers.py").write_text(MANAGERS)
    lines = ["Language: zh-CN", "*** Settings ***", "Resource    SageLibrary/zh-CN/cluster.resource"]
    lines += ["Library    managers.py", "Suite Setup    Play The Managers", "*** Test Cases ***"]
    for name, (body, _) in BODY_AND_NOTE_BY_TEST.items():
        lines += [name, *(f"    {step}" for step in body.split("; "))]
    (tmp_path / "case.robot").write_text("\n".join(lines), encoding="utf-8")
    done = run_module("robot", "case.robot", cwd=tmp_path)
    assert done.stderr == "", done.stdout
    for test in map(FinishedTest.from_robot_test, read_robot_output(tmp_path / "output.xml").suite.all_tests):
        note = BODY_AND_NOTE_BY_TEST[test.short_name][1]
        is_lost = bool(note) and test.short_name != "No Check"
        assert test.outcome is (Outcome.INCONCLUSIVE if is_lost else Outcome.PASSED), test
        reports = [test.message] if is_lost else test.not_checked
        assert [note in each and "case.robot:" in each for each in reports] == [True] * bool(note), test


@pytest.mark.slow
@pytest.mark.parametrize("command", ["check", "plan"])
@pytest.mark.parametrize("way", ["option", "ROBOT_OPTIONS"])
def test_check_and_plan_read_the_files_of_a_run(tmp_path, command, way):
    (tmp_path / "common").mkdir()
    (tmp_path / "common/team.resource").write_text("*** Keywords ***\nLook\n    Node Should Be    ${NODE}    running\n")
    (tmp_path / "site.yaml").write_text("NODE: wroker-1\n")
    (tmp_path / "team.args").write_text("--pythonpath common\n--exclude later\n--xunit unit.xml\n")
    settings = "*** Settings ***\nResource    SageLibrary/cluster.resource\nResource    team.resource\n"
    tests = "Now\n    Wait Until Keyword Succeeds    1 s    1 s    Look\nLater\n    [Tags]    later\n    Unknown\n"
    (tmp_path / "case.robot").write_text(f"{settings}*** Test Cases ***\n{tests}")
    options = ["-A", "team.args", "-V", "site.yaml"]
    given, more = (options, {}) if way == "option" else ([], {"ROBOT_OPTIONS": " ".join(options)})
    done = run_module("sage_test.running.cli", command, *given, "case.robot", cwd=tmp_path, **more)
    assert (done.returncode, "team.resource:3: node: unknown node 'wroker-1'" in done.stderr) == (0, True), done
    assert not list(tmp_path.glob("*.xml"))
