"""`sage-test run`, `rerun` and `plan`, as users call them, with suites that need no machine."""

from __future__ import annotations

import contextlib
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner
from robot import running

from sage_harness.vocabulary.workload import list_workload_names
from sage_test.running.cli import main
from sage_test.running.progress import ProgressTracker
from sage_test.running.run import exit_unless_complete

Run = Callable[..., subprocess.CompletedProcess[str]]
START_TIMEOUT_SECONDS = 60


@pytest.mark.slow
def test_a_run_and_then_what_failed_in_it_again(sage_test: Run, fails_once: Path, tmp_path: Path) -> None:
    first = sage_test("run", "--outputdir", "here", str(fails_once))
    assert first.returncode == 1
    lines = first.stdout.splitlines()
    assert lines[0] == "2 tests; no time estimate until they have run here once"
    assert any(line.startswith("PASS ") and line.endswith(" Good") for line in lines)
    assert any(line.startswith("FAIL ") and line.endswith(" Late") for line in lines)
    assert "               the state was 'lost', should be 'running'" in lines
    assert "verdict: FAILED" in first.stdout
    assert "\x1b" not in first.stdout
    again = sage_test("rerun", "here")
    assert again.returncode == 5, again.stdout + again.stderr
    assert (tmp_path / "here" / "attempt-1" / "log.html").exists()


@pytest.mark.slow
def test_a_test_that_passes_when_it_is_run_again_is_a_verdict_of_its_own(
    sage_test: Run, fails_once: Path, tmp_path: Path
) -> None:
    old = tmp_path / "results" / "attempt-3"
    old.mkdir(parents=True)
    (old / "output.xml").write_text("of an earlier run")
    done = sage_test("run", str(fails_once), RERUN="3")
    assert done.returncode == 5, done.stdout + done.stderr
    assert "verdict: FLAKY" in done.stdout
    assert "flaky: Once.Late: attempt 1 failed, attempt 2 passed" in done.stdout
    page = (tmp_path / "results" / "run.html").read_text()
    assert "1 flaky, 1 passed in" in page
    assert re.findall(r"Attempt (\d): <b class=\"(\w+)\"", page) == [("1", "failed"), ("2", "passed")]
    assert re.findall(r'href="(attempt-\d/log.html)#', page) == [f"attempt-{n}/log.html" for n in (1, 2, 1)]
    assert not old.exists()


@pytest.mark.parametrize(
    ("known", "announced"),
    [
        ((), "2 tests; no time estimate until they have run here once"),
        (("Good",), "2 tests, about 1:41 minutes (1 of them never ran here, a guess)"),
        (("Good", "Late"), "2 tests, about 2:02 minutes"),
    ],
)
def test_no_time_is_announced_that_nobody_measured(
    fails_once: Path, tmp_path: Path, known: tuple[str, ...], announced: str
) -> None:
    recorded = [{"suite": "Once", "name": name, "seconds": 61.4, "outcome": "passed"} for name in known]
    (tmp_path / "recordings.json").write_text(json.dumps({"results": recorded}))
    tests = running.TestSuite.from_file_system(fails_once).all_tests
    assert ProgressTracker(tests, tmp_path).time_estimate_text == announced


@pytest.mark.parametrize(
    ("recorded_on", "now", "minutes"), [(1, 1, "1:00"), (1, 6, "21:00"), (6, 1, "0:02"), (6, 6, "1:00")]
)
def test_the_estimate_knows_the_slowdown_of_both_labs(fails_once, tmp_path, recorded_on, now, minutes):
    test = next(running.TestSuite.from_file_system(fails_once).all_tests)
    recorded = {"suite": "Once", "name": test.name, "seconds": 60.01, "outcome": "passed", "slowdown": recorded_on}
    (tmp_path / "recordings.json").write_text(json.dumps({"results": [recorded]}))
    tracker = ProgressTracker([test], tmp_path)
    tracker.slowdown = now
    assert tracker.time_estimate_text == f"1 test, about {minutes} minutes"


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (("run", "nowhere.robot"), "'nowhere.robot' does not exist"),
        (("run", "--rerun", "-1", "."), "-1 is not in the range"),
        (("plan", "--include", "nothing", "once.robot"), "Suite 'Once' contains no tests matching tag 'nothing'."),
        (("rerun", "."), "has no output.xml"),
    ],
)
def test_wrong_usage_is_reported(fails_once: Path, arguments: tuple[str, ...], words: str) -> None:
    with contextlib.chdir(fails_once.parent):
        done = CliRunner().invoke(main, arguments)
    assert done.exit_code == 2
    assert words in done.output


@pytest.mark.slow
@pytest.mark.parametrize("processes", ["1", "2"])
def test_what_robot_refuses_keeps_the_last_result_apart(
    sage_test: Run, fails_once: Path, tmp_path: Path, processes: str
) -> None:
    (tmp_path / "two.robot").write_text(fails_once.read_text())
    results = tmp_path / "results"
    for name in ("output.xml", "run.html", "run.json", "attempt-1/output.xml", "pabot_results/0/robot_stdout.out"):
        (results / name).parent.mkdir(parents=True, exist_ok=True)
        (results / name).write_text("of an earlier run")
    before = {path.relative_to(results): path.read_text() for path in results.rglob("*.*") if path.is_file()}
    for _ in range(2):
        done = sage_test("run", "--include", "TYPO", "once.robot", "two.robot", PROCESSES=processes)
        assert done.returncode == 2, done.stdout
    assert {name: (results / ".earlier" / name).read_text() for name in before} == before
    assert not any((results / name).exists() for name in before)


@pytest.mark.slow
def test_a_check_names_what_is_misspelt_and_leaves_results_alone(sage_test: Run, tmp_path: Path) -> None:
    suite = tmp_path / "s.robot"
    suite.write_text("*** Test Cases ***\nGood\n    No Operation\nBad\n    No Operatio\n    Lgo    ${X}\n")
    (tmp_path / "results").mkdir()
    done = sage_test("check", "s.robot")
    assert done.returncode == 1
    assert "No keyword with name 'No Operatio' found. Did you mean" in done.stdout
    assert done.stdout.endswith("2 tests, 1 of them cannot run\n")
    good = sage_test("check", "--test", "Good", "s.robot")
    assert (good.returncode, good.stdout, good.stderr) == (0, "1 test, nothing is misspelt\n", "")
    assert list((tmp_path / "results").iterdir()) == []
    assert {path.name for path in tmp_path.iterdir()} <= {"s.robot", "results", "labs"}


SUITE_OF_A_LAB = """*** Settings ***
Library    SageLibrary

*** Test Cases ***
Test
    Log    lab %{SAGE_LAB}
"""


@pytest.mark.slow
def test_suites_side_by_side_have_a_lab_each(sage_test: Run, tmp_path: Path) -> None:
    for name in ("a", "b"):
        (tmp_path / f"{name}.robot").write_text(SUITE_OF_A_LAB)
    done = sage_test("run", "--processes", "2", "a.robot", "b.robot")
    assert done.returncode == 0, done.stdout + done.stderr
    output = (tmp_path / "results" / "output.xml").read_text()
    assert "lab t-running-0" in output
    assert "lab t-running-1" in output
    recorded = json.loads((tmp_path / "results" / "run.json").read_text())["tests"]
    assert {test["source"] for test in recorded} == {"a.robot", "b.robot"}, "what the processes recorded is lost"
    page = (tmp_path / "results" / "run.html").read_text()
    assert re.search(r"2 passed in \d", page)
    assert {re.sub(r"#.*", "", link) for link in re.findall(r'href="([^"#]+#[^"]+)"', page)} == {"log.html"}


def test_one_interruption_lets_robot_run_its_teardowns(tmp_path: Path) -> None:
    (tmp_path / "long.robot").write_text(
        "*** Settings ***\nSuite Teardown    Evaluate    open('torn_down', 'w').close()\n\n"
        "*** Test Cases ***\nLong\n    Evaluate    open('begun', 'w').close()\n    Sleep    60 s\n"
    )
    process = subprocess.Popen(
        [sys.executable, "-m", "sage_test.running.cli", "run", "long.robot"],
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    deadline = time.monotonic() + START_TIMEOUT_SECONDS
    while not (tmp_path / "begun").exists():
        assert time.monotonic() < deadline, "the suite did not begin"
        assert process.poll() is None, process.communicate()[0]
        time.sleep(0.05)
    os.killpg(process.pid, signal.SIGINT)  # as a terminal's Ctrl-C does
    output, _ = process.communicate(timeout=30)
    assert (tmp_path / "torn_down").exists()
    assert process.returncode == 4, output
    assert "verdict: INCONCLUSIVE: too little was shown" in output


def test_a_robot_that_was_killed_proves_nothing(tmp_path: Path) -> None:
    (tmp_path / "output.xml").write_text('<robot><suite name="Once"><test name="Good">')
    with pytest.raises(SystemExit, match="4"):
        exit_unless_complete(-signal.SIGKILL, tmp_path)


def test_a_plan_names_tests_nodes_faults_and_minutes(tmp_path: Path) -> None:
    (tmp_path / "suite.robot").write_text(
        "*** Settings ***\nLibrary    SageLibrary\n\n"
        "*** Variables ***\n@{NODES}    head    worker-1\n\n"
        "*** Test Cases ***\n"
        "Breaks\n    [Tags]    destructive\n    [Template]    Fault Should Be Repaired\n"
        "    raylet killed    one worker    0 s\n    Power Cut    the head    4 s\n"
        "Pulls\n    [Tags]    slow\n    When Inject Fault    unplugged    worker-2\n"
        "    Node Should Be Clean    @{NODES}\n"
        "Knows\n    Log    hello\n"
        "Misspelt\n    Unplugg    worker-1\n"
    )
    recorded = {"suite": "Suite", "name": "Knows", "seconds": 61.4, "outcome": "passed"}
    (tmp_path / "results").mkdir()
    (tmp_path / "results" / "recordings.json").write_text(json.dumps({"results": [recorded]}))
    with contextlib.chdir(tmp_path):
        done = CliRunner().invoke(main, ["plan", "suite.robot"])
        planned = json.loads(CliRunner().invoke(main, ["plan", "--json", "suite.robot"]).output)
    assert done.exit_code == 1
    assert "0:40  Breaks  (destructive)\n           nodes: one worker, the head" in done.output
    assert "faults: raylet killed, power cut" in done.output
    assert re.search(r"^           CANNOT RUN: .*'Unplugg'", done.output, re.MULTILINE)
    assert "4 tests, ~12:21 minutes; 3 never ran here" in done.output
    tests = {test["name"]: test for test in planned["tests"]}
    assert tests["Pulls"]["nodes"] == ["worker-2", "head", "worker-1"]
    assert tests["Pulls"]["faults"] == ["unplugged"]
    assert tests["Pulls"]["expected"] == {"seconds": 600.0, "known": False, "measured": False}
    assert tests["Knows"]["expected"] == {"seconds": 61.4, "known": True, "measured": True}


def test_a_plan_shows_which_fault_meets_which_work(tmp_path: Path) -> None:
    (tmp_path / "suite.robot").write_text(
        "*** Settings ***\nLibrary    SageLibrary\n\n*** Test Cases ***\n"
        "Survives\n    [Template]    Work Should Survive\n"
        "    Read-Only Temp Dir    worker-1    5 s    tasks, named actor    lose nothing\n"
        "    frozen    worker-1    5 s    tasks    be right\n"
    )
    with contextlib.chdir(tmp_path):
        output = CliRunner().invoke(main, ["plan", "suite.robot"]).output
    for fault, met in (("read-only temp dir", {"tasks", "named actor"}), ("frozen", {"tasks"})):
        (row,) = re.findall(rf"^  {fault}  (.*)$", output, re.MULTILINE)
        assert row.split() == ["x" if work in met else "." for work in list_workload_names()]


TABLE = """*** Test Cases ***
Table
    [Template]    Should Not Be Equal
    killed    worker-1
    killed    worker-2
    same    same
"""


@pytest.mark.slow
def test_a_row_of_a_table_is_run_alone_and_again(sage_test: Run, tmp_path: Path) -> None:
    (tmp_path / "table.robot").write_text(TABLE)
    row = sage_test("run", "--test", "Table: killed on worker-2", "--repeat", "2", "table.robot")
    assert row.returncode == 0, row.stdout + row.stderr
    ended = [line.partition(" s  ")[2] for line in row.stdout.splitlines() if line.startswith("PASS")]
    assert ended == ["Table: killed on worker-2", "Table: killed on worker-2 #2"]
    failed = sage_test("run", "--test", "Table: same", "--repeat", "2", "--rerun", "1", "table.robot")
    assert failed.returncode == 1, failed.stdout + failed.stderr
    assert "attempt-2" in failed.stdout
    assert failed.stdout.count("FAIL") >= 4
    assert sage_test("run", "--test", "Table: no such row", "table.robot").returncode == 2


@pytest.mark.slow
@pytest.mark.parametrize("command", ["check", "plan"])
def test_a_missing_resource_file_is_named_with_its_line(sage_test, tmp_path, command):
    (tmp_path / "s.robot").write_text(
        "*** Settings ***\nResource    gone.resource\nSuite Setup    Its Keyword\n*** Test Cases ***\nA\n    Log    1\n"
    )
    done = sage_test(command, "s.robot")
    assert done.returncode == 1
    assert done.stderr.count("on line 2: Resource file 'gone.resource' does not exist") == 1


@pytest.mark.slow
def test_a_check_names_each_use_of_a_former_keyword_name(sage_test, tmp_path):
    (tmp_path / "s.robot").write_text(
        "*** Settings ***\nLibrary    SageLibrary\n*** Test Cases ***\nA\n    Leave The Lab\nB\n    Unplug    head\n"
    )
    done = sage_test("check", "s.robot")
    assert done.returncode == 1
    assert all(text in done.stdout for text in ("s.robot:5", "'Leave The Lab'", "s.robot:7", "'Unplug'")), done.stdout


@pytest.mark.slow
def test_a_check_finds_the_misspelt_name_of_a_required_argument(sage_test, tmp_path):
    (tmp_path / "s.robot").write_text(
        "*** Settings ***\nLibrary    SageLibrary\n*** Test Cases ***\nA\n"
        "    Worker Should Recover Automatically    worker-1    withn=60 s\n"
    )
    assert "s.robot:5: unknown argument 'withn'; did you mean 'within'?" in sage_test("check", "s.robot").stdout


@pytest.mark.slow
@pytest.mark.parametrize("command", ["check", "plan"])
@pytest.mark.parametrize(
    ("setting", "error"),
    [("Variables", "Variable file 'gone.yaml' does not exist"), ("Varaibles", "Non-existing setting 'Varaibles'")],
)
def test_a_broken_import_is_an_error_even_if_no_keyword_is_missing(sage_test, tmp_path, command, setting, error):
    (tmp_path / "s.robot").write_text(
        f"*** Settings ***\n{setting}    gone.yaml\n*** Test Cases ***\nA\n    Log    ${{FROM_THE_FILE}}\n"
    )
    done = sage_test(command, "s.robot")
    assert (done.returncode, "nothing is misspelt" in done.stdout, done.stderr.count(error)) == (1, False, 1)
