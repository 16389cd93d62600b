"""Robot's usual tools get true verdicts and one page, and a card's command repeats its failure."""

import html
import os
import re
import subprocess
import sys
from pathlib import Path
from unittest.mock import MagicMock

import pytest
from robot import result, running

from sage_apps.session import ApplicationSession
from sage_results.recording.run import Run
from sage_results.recording.verdict import AttemptResult, Outcome, explain_verdict
from sage_results.report.finished_test import FinishedTest
from sage_results.report.outputs import read_robot_output
from SageLibrary.listeners import verdict
from tests.support.robot_runs import ROOT, environ, run_module

SETTINGS = "*** Settings ***\nResource    SageLibrary/cluster.resource\nLibrary    OperatingSystem\n"
RETRIED = f"""{SETTINGS}*** Test Cases ***
Steady
    No Operation
Lucky
    File Should Exist    ${{EXECDIR}}/tried
    [Teardown]    Create File    ${{EXECDIR}}/tried
Broken Lab
    Fail    InfraError: <the lab> is gone
"""
OUTCOMES = {"Steady": "passed", "Lucky": "flaky", "Broken Lab": "infra"}
TABLE = f"""{SETTINGS}Library    DataDriver    FILE
Test Template    Row
*** Test Cases ***
Pattern
*** Keywords ***
Row
    [Arguments]    ${{state}}
    Should Be Equal    ${{state}}    \u8fd0\u884c
"""
ROWS = [["*** Test Cases ***", "${state}"], ["Right", "\u8fd0\u884c"], ["Wrong, too", "stopped"]]


def read_outcomes(directory):
    """Return the outcomes by the verdict, and by the page's data."""
    tests = map(FinishedTest.from_robot_test, read_robot_output(directory / "output.xml").suite.all_tests)
    page = {test.name: test.outcome for test in Run.read(directory).tests}
    return {test.short_name: test.outcome for test in tests}, page


def run_card(directory, cwd):
    (command,) = {*re.findall(r'<p class="command"><code>([^<]*)', (directory / "run.html").read_text())}
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    command = html.unescape(command)
    return subprocess.run(
        ["sh", "-c", command], cwd=cwd, env=environ(PATH=path), capture_output=True, text=True, check=False
    )


@pytest.mark.slow
@pytest.mark.parametrize("tool", ["rerunfailed", "RetryFailed"])
def test_a_test_that_needed_a_retry_is_flaky(tmp_path, tool):
    (tmp_path / "case.robot").write_text(RETRIED)
    run_module("robot", *["--listener", "RetryFailed:1"] * (tool == "RetryFailed"), "case.robot", cwd=tmp_path)
    if tool == "rerunfailed":
        run_module("robot", "--rerunfailed", "output.xml", "--output", "rerun.xml", "case.robot", cwd=tmp_path)
        run_module("robot.rebot", "--output", "output.xml", "--merge", "output.xml", "rerun.xml", cwd=tmp_path)
    assert read_outcomes(tmp_path) == (OUTCOMES, OUTCOMES)
    said = run_module("sage_test.running.cli", "verdict", "output.xml", cwd=tmp_path).stdout
    assert "infra: Case.Broken Lab: InfraError: <the lab> is gone" in said


@pytest.mark.slow
def test_pabot_leaves_one_page_and_gives_each_process_a_lab(tmp_path):
    step = """Evaluate    sage_harness.labs.lab_choice.give_pabot_process_its_own_lab()
    ...    modules=sage_harness.labs.lab_choice
    Should Match Regexp    %{SAGE_LAB}    -[01]$"""
    tests = "".join(f"Number {name}\n    {step}\n" for name in ("One", "Two"))
    (tmp_path / "case.robot").write_text(f"{SETTINGS}*** Test Cases ***\n{tests}")
    options = ("--no-pabotlib", "--testlevelsplit", "--processes", "2", "--command", sys.executable, "-m", "robot")
    done = run_module("pabot.pabot", *options, "--end-command", "case.robot", cwd=tmp_path)
    assert done.returncode == 0, done.stdout
    assert all(name in (tmp_path / "run.html").read_text() for name in ("Number One", "Number Two"))


def write_xlsx(directory):
    """Write the table as Excel does, and return the variables with which Python finds DataDriver's reader."""
    argv = ["pip", "install", "--quiet", "--system-certs", "--python", sys.executable, "--target", "site"]
    done = run_module("uv", *argv, "--constraint", str(ROOT / "constraints.txt"), "pandas", "openpyxl", cwd=directory)
    assert done.returncode == 0, done.stderr
    script = f"import openpyxl; book = openpyxl.Workbook(); [*map(book.active.append, {ROWS})]; book.save('case.xlsx')"
    subprocess.run([sys.executable, "-c", script], cwd=directory, env={"PYTHONPATH": "site"}, check=True)
    return {"PYTHONPATH": str(directory / "site")}


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["csv", pytest.param("xlsx", marks=pytest.mark.nightly)])
def test_a_spreadsheets_failing_row_fails_and_can_be_repeated(tmp_path, kind):
    text = "".join(",".join(f'"{cell}"' if "," in cell else cell for cell in row) + "\r\n" for row in ROWS)
    (tmp_path / "case.csv").write_bytes(text.encode("utf-8-sig"))
    more = write_xlsx(tmp_path) if kind == "xlsx" else {}
    (tmp_path / "case.robot").write_text(TABLE.replace("FILE", f"case.{kind}    dialect=excel    encoding=utf_8_sig"))
    done = run_module("robot", "case.robot", cwd=tmp_path, **more)
    assert "ERROR" not in done.stderr
    assert read_outcomes(tmp_path) == ({"Right": "passed", "Wrong, too": "failed"},) * 2
    assert kind == "xlsx" or "1 test, 0 passed, 1 failed" in run_card(tmp_path, tmp_path).stdout


@pytest.mark.slow
def test_check_names_the_row_of_the_example_table_that_has_a_slip(tmp_path):
    for path in (ROOT / "resources/examples").iterdir():
        (tmp_path / path.name).write_bytes(path.read_bytes().replace(b",power cut,", b",power cutt,"))
    done = run_module("sage_test.running.cli", "check", "spreadsheet.robot", cwd=tmp_path)
    assert re.search(r"faults.csv, cell B3: .*did you mean 'power cut'", done.stdout + done.stderr), done.stderr
    assert done.returncode == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", ["Port [a]", "Table: b"])
def test_a_cards_command_repeats_the_failure(tmp_path, name):
    (tmp_path / "suites").mkdir()
    (tmp_path / "my lib").mkdir()
    (tmp_path / "my lib/team.resource").write_text("*** Variables ***\n${TEAM}    qa\n")
    (tmp_path / "site.yaml").write_text("SITE: north\n")
    (tmp_path / "team.args").write_text("--pythonpath my lib\n--variablefile site.yaml\n--variable PIN: Secret:4711\n")
    (tmp_path / "suites/__init__.robot").write_text(
        "*** Settings ***\nSuite Setup    Set Global Variable    $UP    up\n"
    )
    (tmp_path / "suites/case.robot").write_text(f"""{SETTINGS}Resource    team.resource
*** Variables ***
${{SEED}}    ${{EMPTY}}
*** Test Cases ***
Other
    No Operation
{name}
    ${{seed}}=    Evaluate    sage_harness.seed.choose_seed($SEED)    modules=sage_harness.seed
    Fail    saw ${{TEAM}} ${{SITE}} ${{UP}} ${{seed}}.
""")
    first = run_module("robot", "-d", "first", "suites", cwd=tmp_path, ROBOT_OPTIONS="-A team.args")
    again = run_card(tmp_path / "first", tmp_path)
    assert re.search(r"saw qa north up \d+\.", first.stdout)[0] in again.stdout, again
    assert "Other" not in again.stdout
    assert ":4711" not in (tmp_path / "first/run.html").read_text() + (tmp_path / "first/run.json").read_text()


@pytest.mark.parametrize("broken", ["write_rows", "the residue check"])
def test_an_error_in_our_listener_skips_no_healing_and_passes_no_test(monkeypatch, broken):
    context, outcome = MagicMock(), result.TestCase(status="PASS")
    heal = context.residue.heal_and_find_leaks
    monkeypatch.setattr(verdict, "BuiltIn", lambda: MagicMock(dry_run_active=False))
    monkeypatch.setattr(verdict, "write_rows", MagicMock(side_effect=KeyError if broken == "write_rows" else None))
    heal.side_effect = [[]] if broken == "write_rows" else KeyError
    listener = verdict.VerdictListener(ApplicationSession(context))
    listener.start_test(test := running.TestSuite().tests.create("T"), outcome)
    if broken == "write_rows":
        with pytest.raises(KeyError):
            listener.end_test(test, outcome)
    else:
        listener.end_test(test, outcome)
        assert "InfraError: the nodes could not be inspected" in outcome.message
    heal.assert_called_once()


def test_a_suites_own_mistake_is_not_blamed_on_the_cluster():
    assert "step of the suite" in explain_failures(["ValueError: only a worker can be 'lost for good'"])
    assert "step of the suite" in explain_failures(["Evaluating expression '1 =' failed: SyntaxError"])
    assert "step of the suite" not in explain_failures(["ValueError: x", "worker-1 was stopped"])


@pytest.mark.slow
def test_no_value_that_was_kept_off_the_command_line_is_stored(tmp_path):
    (tmp_path / "place.py").write_text("def get_variables(word):\n    return {}\n")
    (tmp_path / "team.args").write_text("--variable DB:zq1\n--variablefile place.py:zq2\n--variable WORKER_COUNT:3\n")
    (tmp_path / "case.robot").write_text(f"{SETTINGS}*** Test Cases ***\nOne\n    Fail\n")
    run_module("robot", "-A", "team.args", "-v", "AREA:north", "case.robot", cwd=tmp_path, ROBOT_OPTIONS="-v X:zq3")
    stored = "".join((tmp_path / name).read_text() for name in ("run.html", "run.json", "recordings.json"))
    assert not re.search(r"zq[123]", stored)
    assert all(word in stored for word in ("DB:...", "WORKER_COUNT:3", "--variable AREA:north"))


def explain_failures(messages):
    return explain_verdict([AttemptResult(Outcome.FAILED, message) for message in messages])
