"""Every summary of a run names its lab, and says what the run has not shown."""

import json

import pytest
from click.testing import CliRunner

from sage_test.running.cli.sign_off import verdict
from sage_test.running.run import exit_unless_complete
from tests.support.pages import Page
from tests.support.robot_runs import run_robot_forked

LAB = "mine (vagrant, KVM): head"
STEPS = f"""
from robot.libraries.BuiltIn import BuiltIn
from sage_harness.not_checked import record_not_checked

def use_machines():
    context = BuiltIn().get_library_instance("SageLibrary").context
    context.lab_description, context.lab_environment = "{LAB}", dict(SAGE_LAB_PROVIDER="vagrant")
    record_not_checked("the setup")
"""
SUITE = """*** Settings ***
Library    SageLibrary
Library    steps.py
Suite Setup    {setup}
Suite Teardown    {teardown}

*** Test Cases ***
First
    Record Not Checked    <b>overlap</b>
    Record Not Checked    <b>overlap</b>
Second
    {step}
"""
pytestmark = pytest.mark.slow


def run(directory, setup="Use Machines", step="No Operation", teardown="NONE"):
    """Run the suite, and return its JSON summary and the texts of the verdict, the Markdown summary and the page."""
    (directory / "steps.py").write_text(STEPS)
    (directory / "one.robot").write_text(SUITE.format(setup=setup, step=step, teardown=teardown))
    assert "ERROR" not in run_robot_forked("one.robot", cwd=directory).stderr
    markdown, summary = directory / "summary.md", directory / "summary.json"
    done = CliRunner().invoke(verdict, [f"{directory}/output.xml", f"--markdown={markdown}", f"--json={summary}"])
    page = Page((directory / "run.html").read_text(encoding="utf-8")).text
    return json.loads(summary.read_text()), [done.output, markdown.read_text().replace("&lt;", "<"), page]


def test_every_summary_names_the_lab(tmp_path):
    summary, texts = run(tmp_path, step="Fail")
    assert summary["lab"] == json.loads((tmp_path / "history.jsonl").read_text())["lab"] == LAB
    assert all(LAB in text for text in texts)
    assert "SAGE_LAB_PROVIDER=vagrant robot --test Second" in texts[-1]


def test_steps_that_checked_nothing_are_listed_once(tmp_path):
    summary, texts = run(tmp_path)
    assert summary["verdict"] == "passed"
    assert [test["not_checked"] for test in summary["tests"]] == [["the setup", "<b>overlap</b>"], ["the setup"]]
    for text in texts:
        assert "not checked" in text
        assert text.count("<b>overlap</b> (in First)") == 1


@pytest.mark.parametrize(("place", "finished"), [("setup", 0), ("step", 1), ("teardown", 2)])
def test_a_killed_run_leaves_its_finished_tests_and_does_not_pass(tmp_path, capsys, place, finished):
    summary, texts = run(tmp_path, **{place: "Evaluate    os.kill(os.getpid(), 9)"})
    assert [test["outcome"] for test in summary["tests"]] == ["passed"] * finished + ["inconclusive"]
    with pytest.raises(SystemExit, match="4"):
        exit_unless_complete(-9, tmp_path)
    for text in (*texts, capsys.readouterr().out):
        assert "the run was interrupted" in text
        assert f"{finished} of its 2 tests" in text


def test_a_complete_run_leaves_no_partial_results(tmp_path):
    _, texts = run(tmp_path)
    assert not any("interrupted" in text for text in texts)
    assert [path.name for path in tmp_path.glob("output.*")] == ["output.xml"]


def test_every_summary_names_what_was_not_run_and_why(tmp_path):
    summary, texts = run(tmp_path, step="[Template]    Skip If\n    False    runs\n    True    no spare today")
    [row] = summary["tests"][1]["rows_not_run"]
    assert (summary["verdict"], "one.robot:14" in row, "no spare today" in row) == ("passed", True, True)
    assert all("1 row not run" in text and "no spare today" in text for text in texts)
    _, texts = run(tmp_path, step="Skip    no rack today")
    assert all("1 skipped" in text and "no rack today" in text for text in texts)
