"""The failure card shows the output of applications, and the end of a traceback."""

from __future__ import annotations

import re
from dataclasses import replace
from pathlib import Path

import pytest
from robot import run as robot

from sage_harness.observers.timeline import Timeline
from sage_results.recording.output import MAX_OUTPUT_LINES, ApplicationOutput
from sage_results.recording.run import Run
from sage_results.recording.verdict import Outcome
from sage_results.report import failures
from sage_results.report.finished_test import FinishedTest
from sage_results.report.page import REPORT_FILE_NAME, render_report
from sage_results.report.tracebacks import find_exception_line_indexes
from SageLibrary.listeners.recorder import RunRecorder
from tests.support.pages import Page
from tests.support.recorded_runs import NOWHERE, TRACEBACK, a_test, run_of

EXCEPTION = "KeyError: 'price'"
RECORDS = """*** Keywords ***
Job Prints
    [Arguments]    ${text}
    ${library}    Get Library Instance    SageLibrary
    Call Method    ${library.context.timeline}    record_output    job    ${text}
    Call Method    ${library.context.timeline}    clear

Job Prints And Fails
    [Arguments]    ${text}
    Job Prints    ${text}
    Fail    no
"""
SUITES = {
    "a_good_setup.robot": """Suite Setup    Job Prints    good setup
Suite Teardown    Job Prints    teardown

*** Test Cases ***
Passes
    Job Prints    passed
Fails
    Job Prints    first
    Job Prints And Fails    second
Fails Silently
    Fail    no
""",
    "b_bad_setup/__init__.robot": "Suite Setup    Job Prints And Fails    bad setup\n",
    "b_bad_setup/inner.robot": "*** Test Cases ***\nOne\n    No Operation\nTwo\n    No Operation\n",
    "c_later.robot": "*** Test Cases ***\nLater\n    Fail    no\n",
}


def unfolded(html: str) -> str:
    """The text of a page without the lines that are folded."""
    return Page(re.sub(r'<details class="folded">.*?</details>', "", html, flags=re.DOTALL)).text


def card(message: str = "no", *outputs: ApplicationOutput) -> str:
    return render_report(run_of(replace(a_test(Outcome.FAILED), message=message, outputs=outputs)), [], NOWHERE)


def test_a_card_has_the_outputs_of_its_test_or_of_the_setup_that_failed(tmp_path: Path) -> None:
    for name, text in SUITES.items():
        path = tmp_path / "suites" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(f"*** Settings ***\nLibrary    SageLibrary\n{text}\n{RECORDS}")
    robot(str(tmp_path / "suites"), outputdir=str(tmp_path), console="none", output=None, log=None, report=None)
    assert {test.name: [output.lines for output in test.outputs] for test in Run.read(tmp_path).tests} == {
        "Passes": [],
        "Fails": [("first",), ("second",)],
        "Fails Silently": [],
        "One": [("bad setup",)],
        "Two": [("bad setup",)],
        "Later": [],
    }
    text = Page((tmp_path / REPORT_FILE_NAME).read_text(encoding="utf-8")).text
    assert re.search(r"Output of job at \d+\.\d s\s+second", text)
    assert len(re.findall(r"Output of job in the suite setup\s+bad setup", text)) == 1


def test_megabytes_from_a_terminal_become_a_few_plain_lines(tmp_path: Path) -> None:
    timeline = Timeline()
    recorder = RunRecorder(timeline)
    recorder.start_test("One", "Shop")
    end = "\x1b]0;title\x07 10 %\r100 %\r\n\x1b[1;31m<b>red</b>\x1b[0m\x00\x08 \udcff\n" + "x" * 100_000 + "end\n"
    timeline.record_output("job <i>a</i>.py", "a line of output\n" * 300_000 + end)
    (output,) = recorder.end_test("One", "Shop", "FAIL", "no", None).outputs
    assert output.lines[-3:-1] == ("100 %", "<b>red</b> \N{REPLACEMENT CHARACTER}")
    assert output.lines[-1].endswith("xend")
    recorder.write_report(tmp_path)
    html = (tmp_path / REPORT_FILE_NAME).read_text(encoding="utf-8")
    assert len(html) < 50_000
    assert "<b>red</b>" in unfolded(html)
    assert re.search(rf"job <i>a</i>.py at \S+ s, the last {MAX_OUTPUT_LINES} of 300003 lines", unfolded(html))


def test_an_empty_output_is_called_empty() -> None:
    assert "Output of job at 5.0 s, empty" in unfolded(card("no", ApplicationOutput.from_text("job", "\n", 105)))


def test_of_many_outputs_those_of_failed_keywords_and_the_last_are_open() -> None:
    timeline = Timeline()
    for number in range(5):
        timeline.record_output(f"job {number}", "text")
        if number == 1:
            timeline.mark_failed_since(timeline.get_outputs_since(0)[-1].at)
    assert re.findall(r" open><summary>Output of job (\d)", card("no", *timeline.get_outputs_since(0))) == ["1", "4"]


def test_the_exception_is_shown_when_much_output_follows_it() -> None:
    shown = unfolded(card("no", ApplicationOutput.from_text("job", TRACEBACK + "\nshutting down" * 50, 105)))
    assert EXCEPTION in shown
    assert "in step_0\n" not in shown


@pytest.mark.parametrize("after", ["", "\nadvice" * 10])
def test_a_message_shows_the_end_of_its_traceback(after: str) -> None:
    html = card(f"the job ended with status 1: \x1b[36m{TRACEBACK}{after}")
    assert "the job ended with status 1: Traceback" in unfolded(html)
    assert f"in step_19\n    step_20()\n{EXCEPTION}" in unfolded(html)
    assert "in step_0\n" not in unfolded(html)
    assert "in step_0\n" in Page(html).text


def test_the_summary_names_the_exception() -> None:
    test = FinishedTest("One", Outcome.FAILED, 1.0, message=f"job.py ended with status 1: {TRACEBACK}")
    assert test.failure_summary == f"job.py ended with status 1: {EXCEPTION}"


@pytest.mark.parametrize("logged", ["", "2026-11-22 23:42:52,000 ERROR it failed"])
def test_the_first_error_names_the_exception(tmp_path: Path, logged: str) -> None:
    (tmp_path / "head").mkdir()
    later = TRACEBACK.replace("price", "later")
    (tmp_path / "head" / failures.RAY_LOGS_FILE_NAME).write_text(
        f"=== s/logs/worker.err\n{logged}\n{TRACEBACK}\n{later}\n"
    )
    assert failures.find_first_error_per_node(tmp_path) == {
        "head": f"worker.err: {logged} {EXCEPTION}".replace("  ", " ")
    }


@pytest.mark.parametrize(
    ("text", "exceptions"),
    [
        ("no traceback\n  indented\nValueError: alone", []),
        (TRACEBACK[-200:], [EXCEPTION]),
        ("\n".join(f"(Shop pid=7) {line}" for line in TRACEBACK.splitlines()), [f"(Shop pid=7) {EXCEPTION}"]),
        (f"{TRACEBACK}\n{TRACEBACK}", [EXCEPTION, EXCEPTION]),
        (f"{TRACEBACK}!\n\nDuring handling of the above exception, another occurred:\n\n{TRACEBACK}", [EXCEPTION]),
        (f'{TRACEBACK} ray::f()\n  File "task.py", line 2, in f\n    1 / 0\nZeroDivisionError', ["ZeroDivisionError"]),
    ],
    ids=["none", "cut off", "prefixed", "two", "chained", "remote"],
)
def test_the_exception_of_each_traceback_is_found(text: str, exceptions: list[str]) -> None:
    lines = text.splitlines()
    assert [lines[index] for index in find_exception_line_indexes(lines)] == exceptions
