"""Test names that contain a dot."""

import json
from pathlib import Path

import pytest
from robot import run

from sage_results.report.summary import format_results_as_json
from sage_test.running.cli.try_application import _print_findings_and_exit
from sage_test.running.investigation import UNCHANGED_VARIANT_NAME, FailureRate, investigate_failure
from sage_test.running.run import read_finished_tests
from sage_test.trial.rows import FaultTestRow


@pytest.fixture
def results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    Path("one.robot").write_text("*** Test Cases ***\nFrozen for 0.5 s\n    Fail    broken\n")
    run("one.robot", outputdir=str(tmp_path), console="none", log=None, report=None)
    return tmp_path


@pytest.mark.slow
def test_an_investigation_reruns_the_test(results: Path) -> None:
    (test,) = read_finished_tests(results)
    assert investigate_failure(test, {}, 1, results, results) == {UNCHANGED_VARIANT_NAME: FailureRate(1, 1)}


def test_a_finding_has_the_whole_name(results: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        _print_findings_and_exit("job.py", results)
    assert "Frozen for 0.5 s" in capsys.readouterr().out


def test_a_row_that_never_began_is_named_by_its_fault(results, capsys):
    with pytest.raises(SystemExit):
        _print_findings_and_exit(
            "job.py", results, planned_rows={"Frozen for 0.5 s": FaultTestRow("", "frozen", "one worker", "0.5 s")}
        )
    assert "failed  frozen  broken." in capsys.readouterr().out


def test_the_json_has_only_the_full_name(results: Path) -> None:
    (test,) = json.loads(format_results_as_json(read_finished_tests(results)))["tests"]
    assert set(test) == {
        "name",
        "outcome",
        "seconds",
        "flaky",
        "message",
        "place",
        "run",
        "lab",
        "tickets",
        "documentation",
        "tags",
        "not_checked",
        "rows_not_run",
        "rows",
    }
