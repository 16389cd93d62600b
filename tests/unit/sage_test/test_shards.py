"""A run in parts: each test is in one of them, whatever machine asks, and the merged result is that of one run."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner
from robot import run as robot
from robot import running
from robot.api import ExecutionResult

from sage_results.recording.recording import Recording
from sage_results.recording.run import RECORDINGS_FILE_NAME, RecordedTest, Run
from sage_results.recording.verdict import Outcome
from sage_results.report.finished_test import FinishedTest
from sage_results.report.merged import write_parallel_run_report
from sage_results.report.summary import format_github_annotations
from sage_test.running import shards
from sage_test.running.cli import main
from sage_test.running.durations import DurationEstimate
from sage_test.running.shards import ShardSelector

ROOT = Path(__file__).parents[3]


@pytest.mark.slow
@pytest.mark.no_cover  # tracing Robot's parser would take most of the time
@pytest.mark.parametrize("of", [1, 2, 3, 7])
def test_the_parts_have_each_chosen_test_once(of: int) -> None:
    def chosen() -> running.TestSuite:
        suite = running.TestSuite.from_file_system(ROOT / "robot")
        suite.configure(exclude_tags=["slow"])
        return suite

    parts = []
    for number in range(1, of + 1):
        suite = running.TestSuite.from_file_system(ROOT / "robot")
        suite.visit(ShardSelector(str(number), str(of), "exclude=slow"))
        parts.append([test.full_name for test in suite.all_tests])
    assert [name for part in parts for name in part] == [test.full_name for test in chosen().all_tests]
    assert all(parts)


@pytest.mark.slow
@pytest.mark.nightly
def test_parts_that_ran_apart_make_one_result(
    sage_test: Callable[..., subprocess.CompletedProcess[str]], fails_once: Path, tmp_path: Path
) -> None:
    first = sage_test("run", "--shard", "1/2", "--outputdir", "1", str(fails_once))
    assert first.returncode == 0, first.stdout + first.stderr
    second = sage_test("run", "--shard", "2/2", "--outputdir", "2", str(fails_once), GITHUB_ACTIONS="true")
    assert second.returncode == 1
    annotation = "title=Once.Late::the state was 'lost', should be 'running'"
    assert f"::error file=once.robot,line=4,{annotation}" in second.stdout
    merged = sage_test("merge", "1", "2")
    assert merged.returncode == 1, merged.stdout + merged.stderr
    assert "(1 passed, 1 failed)" in merged.stdout
    run = json.loads((tmp_path / "results/run.json").read_text())
    assert [test["name"] for test in run["tests"]] == ["Good", "Late"]


@pytest.mark.slow
@pytest.mark.nightly
@pytest.mark.parametrize(
    ("suites", "status"),
    [
        ({"a": "A\n    No Operation\n", "b": "B\n    No Operation\n"}, 0),
        ({"a": "A\n    No Operation\nB\n    Fail    InfraError: no answer\n"}, 3),
    ],
)
def test_parts_keep_their_names_and_verdicts(
    sage_test: Callable[..., subprocess.CompletedProcess[str]], tmp_path: Path, suites: dict[str, str], status: int
) -> None:
    for name, tests in suites.items():
        (tmp_path / f"{name}.robot").write_text(f"*** Test Cases ***\n{tests}")
    for part in "12":
        sage_test("run", "--shard", f"{part}/2", "--outputdir", part, *(f"{name}.robot" for name in suites))
    merged = sage_test("merge", "1", "2")
    assert merged.returncode == status, merged.stdout + merged.stderr


def test_a_name_that_was_chosen_for_a_run_stays(
    sage_test: Callable[..., subprocess.CompletedProcess[str]], tmp_path: Path
) -> None:
    for name in "ab":
        (tmp_path / f"{name}.robot").write_text("*** Test Cases ***\nGood\n    No Operation\n")
    sage_test("run", "a.robot", "b.robot", ROBOT_OPTIONS="--name Nightly")
    assert ExecutionResult(tmp_path / "results/output.xml").suite.name == "Nightly"


def test_parts_of_several_machines_took_as_long_as_the_longest(fails_once: Path, tmp_path: Path) -> None:
    """One machine has been up for an hour, the other one for a month; a third part left nothing but robot's result."""
    robot(str(fails_once), outputdir=str(tmp_path / "all"), console="none", log=None, report=None)
    for part, name, begin, end in (("1", "Good", 3600, 3700), ("2", "Late", 2_600_000, 2_600_060)):
        test = RecordedTest.from_recording(name, "Once", Outcome.PASSED, "", Recording(begin, end))
        Run("Once", "2026-01-01T00:00:00+00:00", [test]).write(tmp_path / part / RECORDINGS_FILE_NAME)
    write_parallel_run_report(tmp_path / "all/output.xml", [tmp_path / part for part in "123"])
    assert Run.read(tmp_path / "all").seconds == pytest.approx(100)


def test_a_part_is_not_replaced_by_the_result_of_all(tmp_path: Path) -> None:
    for part in ("results", "results/2"):
        (tmp_path / part).mkdir()
        (tmp_path / part / "output.xml").write_text("of this part")
    with contextlib.chdir(tmp_path):
        done = CliRunner().invoke(main, ["merge", "results", "results/2"])
    assert done.exit_code == 2
    assert "is one of the shards; choose another --outputdir" in done.output
    assert (tmp_path / "results/output.xml").read_text() == "of this part"


def test_tests_that_take_no_time_are_in_a_part_too(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shards, "estimate_duration", lambda *_: DurationEstimate(0.0, known=False))
    (tmp_path / "s.robot").write_text("*** Test Cases ***\nA\n    No Operation\nB\n    No Operation\n")
    found = []
    for number in ("1", "2"):
        suite = running.TestSuite.from_file_system(tmp_path / "s.robot")
        suite.visit(ShardSelector(number, "2"))
        found.append([test.name for test in suite.all_tests])
    assert found == [["A"], ["B"]]


@pytest.mark.parametrize("part", ["3/2", "0/2", "1", "a/b", "1/0"])
def test_what_is_no_part_is_refused(fails_once: Path, part: str) -> None:
    done = CliRunner().invoke(main, ["run", "--shard", part, str(fails_once)])
    assert done.exit_code == 2
    assert "expected K/N, such as 2/3" in done.output


def test_a_row_is_annotated_at_its_own_line() -> None:
    message = "robot/failure.robot:37 raylet killed, worker-2: noticed after 100 %,\nasked for 1 s"
    test = FinishedTest("Failure.Processes, all: of them", Outcome.FAILED, 1.0, message, "robot/failure.robot:30")
    assert list(format_github_annotations([test])) == [
        "::error file=robot/failure.robot,line=37,title=Failure.Processes%2C all%3A of them::"
        "noticed after 100 %25,%0Aasked for 1 s"
    ]


def test_a_merged_run_keeps_the_measures_and_the_application(fails_once, tmp_path):
    robot(str(fails_once), outputdir=str(tmp_path / "all"), console="none", log=None, report=None)
    for part in "12":
        Run("Once", "", measures={"start": [int(part)]}, about={"Application": "job.py"}).write(
            tmp_path / part / RECORDINGS_FILE_NAME
        )
    write_parallel_run_report(tmp_path / "all/output.xml", [tmp_path / part for part in "12"])
    merged = Run.read(tmp_path / "all")
    assert (merged.measures, merged.about["Application"]) == ({"start": [1, 2]}, "job.py")
