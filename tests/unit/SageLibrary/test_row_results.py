"""A row's result travels as a record from the keyword to the console, the report and the JSON verdict."""

import json
import subprocess
import sys
from dataclasses import replace

import click
import pytest
from click.testing import CliRunner
from robot import result
from robot.utils import html_format

from sage_harness.observers.row_recorder import RowRecorder
from sage_harness.observers.timeline import Timeline
from sage_results.recording.advice import append_advice, prefix_message, rewrite_arguments_as_cli_options
from sage_results.recording.findings import build_findings
from sage_results.recording.recording import Observation, Recording
from sage_results.recording.row_result import Figure, Injection, RowResult, read_rows, write_rows
from sage_results.recording.run import Run
from sage_results.recording.verdict import ApplicationError, InfraError, Outcome
from sage_results.report.console import format_findings
from sage_results.report.lanes import compute_period_layout, compute_timeline_layout
from sage_results.report.page import render_report
from sage_results.report.summary import format_results_as_json
from sage_test.running.attempts import merge_output_files
from sage_test.running.cli.sign_off import verdict
from sage_test.running.run import read_finished_tests
from tests.support import served_rows
from tests.support.browser import chromium, inaccessible, opened, parse_errors, too_wide

ROWS = {
    "worker process killed": ("sound", 2, True),
    "raylet killed": ("refuses", 1, True),
    "power cut": ("stalls", 1, True),
    "evicted": ("sound", 2, True),
    "frozen": ("queues", 1, False),
    "isolated": ("queues", 2, True),
    "cpu hog": ("sound", 2, True),
    "raylet stopped": ("sound", 2, True),
}


@pytest.fixture(scope="module")
def results(tmp_path_factory):
    directory = tmp_path_factory.mktemp("rows")
    lines = ["*** Settings ***", "Library  SageLibrary", f"Library  {served_rows.__file__}"]
    lines += ["Metadata  Application  shop:app", "*** Test Cases ***"]
    for fault, (behaviour, replicas, has_advice) in ROWS.items():
        lines += [
            f"Survives {fault}",
            "  ${library}=  Get Library Instance  SageLibrary",
            f"  Serve Without A Lab  ${{library}}  {replicas}  {has_advice}",
            f"  Service Should Survive  {fault}  worker-1  2  stall at most 5s  answer at least 95%  check={behaviour}",
        ]
    (directory / "try.robot").write_text("\n".join(lines))
    subprocess.run([sys.executable, "-m", "robot", "try.robot"], cwd=directory, check=False, timeout=120)
    return directory


def summarize(tests, **options):
    findings = build_findings((test.name, test.outcome, test.message, test.rows) for test in tests)
    return click.unstyle("\n".join(format_findings(findings, **options)))


@pytest.mark.slow
def test_the_json_verdict_has_promises_figures_and_advice(results):
    (row,) = json.loads(format_results_as_json(read_finished_tests(results)))["tests"][1]["rows"]
    (injection,) = row["injections"]
    figures = {one["name"]: (one["value"], one["without_faults"]) for one in injection["figures"]}
    assert (row["fault"], row["outcome"], injection["nodes"]) == ("raylet killed", "failed", ["worker-1"])
    assert [one["promise"] for one in injection["promises"] if one["state"] == "broken"] == ["answer at least 95 %"]
    assert (figures["answered"], figures["p50 latency"]) == ((36, None), pytest.approx((0.01, 0.01)))
    assert "set num_replicas" in row["advice"][0]


@pytest.mark.slow
def test_the_summary_is_short_and_needs_no_message(results):
    text = summarize(replace(test, message="") for test in read_finished_tests(results))
    assert len(text.splitlines()) == len(ROWS) + 4 + 2 * 2, text  # four did not pass, with two pieces of advice
    assert "advice for raylet killed, power cut:" in text
    assert "--rate 2" in text
    assert "held" not in text


@pytest.mark.slow
def test_the_details_of_a_finished_run_keep_the_users_url(results):
    output = CliRunner().invoke(verdict, [str(results / "output.xml"), "--details"]).output
    assert f"broken: stall at most 5 s: {served_rows.REQUEST} stalled" in output
    assert "p50 latency 10 ms (10 ms without faults)" in output


@pytest.mark.slow
def test_a_backlog_behind_a_single_replica_fails_even_without_advice(results):
    assert [test.outcome for test in read_finished_tests(results)[4:6]] == [Outcome.FAILED, Outcome.INCONCLUSIVE]


@pytest.mark.slow
def test_a_new_figure_is_shown_everywhere(results):
    run, figure = Run.read(results), Figure("resumed at", 1200, "steps")
    row = replace(run.tests[0].rows[0], injections=(Injection((), 0, 1, figures=(figure,)),))
    run.tests = [replace(run.tests[0], rows=(row,))]
    assert "resumed at 1200 steps" in summarize(run.tests, has_details=True)
    assert "1200 steps" in render_report(run, [], results)


@pytest.mark.slow
def test_a_run_that_was_stored_without_records_still_opens(results, tmp_path):
    stored = json.loads((results / "run.json").read_text())
    for test in stored["tests"]:
        del test["rows"], test["recording"]["work"][0]["intervals"]
    (tmp_path / "run.json").write_text(json.dumps(stored))
    page = render_report(Run.read(tmp_path), [], tmp_path)
    assert all(text in page for text in ("<b>stall at most 5 s</b>", "<p>Prices has one replica", "Latency: p50"))


@pytest.mark.slow
def test_another_suites_card_has_the_chart_and_names_arguments(results):
    page = render_report(replace(Run.read(results), about={}), [], results)
    assert 'class="plot latency"' in page.partition('id="tests"')[0]
    assert "<p>Test the failover with rate=2" in page


@pytest.mark.slow
def test_every_fault_and_the_first_failures_chart_fit_one_screen(results):
    assert not parse_errors((results / "run.html").read_text())
    with chromium() as browser:
        with opened(browser, (results / "run.html").as_uri(), "wide", dark=False) as (page, _):
            box = page.locator(".findings").bounding_box()
            assert box["y"] + box["height"] < page.viewport_size["height"]
            assert [page.locator(f"{part}:visible").count() for part in (".latency", ".errors i", "pre")] == [1, 4, 0]
            assert not inaccessible(page)
        with opened(browser, (results / "run.html").as_uri(), "phone", dark=True) as (page, _):
            assert too_wide(page) <= 0


@pytest.mark.slow
def test_a_failed_setup_gives_its_record_to_the_tests(results, tmp_path):
    settings = (
        (results / "try.robot").read_text().replace("*** Test Cases", "Suite Setup  Survives Power Cut\n*** Keywords")
    )
    (tmp_path / "try.robot").write_text(f"{settings}\n*** Test Cases ***\nA\n  No Operation\nB\n  No Operation")
    subprocess.run([sys.executable, "-m", "robot", "try.robot"], cwd=tmp_path, check=False, timeout=120)
    assert ["num_replicas" in test.rows[0].advice[0] for test in read_finished_tests(tmp_path)] == [True, True]


def test_long_failures_are_cut_unless_details_are_asked_for():
    findings = build_findings((name, Outcome.FAILED, "word " * 60 + "end", ()) for name in "AB")
    assert ["end" in next(format_findings(findings, has_details=on)) for on in (False, True)] == [False, True]


def test_a_merged_test_has_the_rows_of_its_worst_attempt(tmp_path):
    for name, message in (("first", "it stalled"), ("second", "InconclusiveError: it missed")):
        suite = result.TestSuite("Try")
        write_rows(suite.tests.create("Frozen", status="FAIL", message=message), [RowResult(summary=name)])
        result.Result(suite=suite).save(tmp_path / f"{name}.xml")
    merge_output_files([tmp_path / "first.xml", tmp_path / "second.xml"], tmp_path)
    assert read_finished_tests(tmp_path)[0].rows[0].summary == "first"


def test_an_applications_text_is_stored_whole_and_is_no_link_in_robots_log():
    test, row = result.TestCase(), RowResult(summary="it printed [a.html|b] and http://localhost/a.png \\| 价格")
    write_rows(test, [row])
    assert read_rows(test) == (row,)
    assert html_format(*test.metadata.values()).count("<") == 2  # one paragraph


def test_a_row_that_passed_does_not_hide_a_later_failure():
    (finding,) = build_findings([("A", Outcome.FAILED, "it left a file", [RowResult("frozen", summary="all is well")])])
    assert finding.effect == "It left a file."


def test_output_that_looks_like_advice_stays_output():
    rows = RowRecorder(Timeline())
    rows.end_keyword(0, ApplicationError(prefix_message("it ", append_advice("printed:\n  -> rate=3", "retry"))))
    (row,) = rows.pop_finished()
    assert (row.summary, row.details, row.advice) == ("it printed:", ("  -> rate=3",), ("retry",))


def test_a_starved_row_records_no_advice_and_an_unfinished_row_no_pass():
    rows, error = RowRecorder(Timeline()), InfraError("starved")
    error.__cause__ = AssertionError(append_advice("it stalled", "add a replica"))
    for end in (error, None):
        rows.begin("frozen")
        rows.end_keyword(0, end)
    assert rows.pop_finished() == [RowResult("frozen", outcome=Outcome.INFRA)]


@pytest.mark.parametrize("text", ["GET /?data=abc", "GET /a?b=1&rate=2", "/data=3/a.csv", "it printed 'a timeout=3'"])
def test_only_arguments_become_options(text):
    assert rewrite_arguments_as_cli_options(f"{text}: use rate=2") == f"{text}: use --rate 2"


@pytest.mark.parametrize("promise", ["me answers within 1 s", "me: stall at most 1 s", "me: answer at least 99 %"])
def test_a_promise_about_one_request_names_that_request(promise):
    (violation,) = served_rows.judge_traffic("refuses", [promise]).violations
    assert "'me'" in violation.message
    assert served_rows.REQUEST not in violation.message


@pytest.mark.parametrize(
    ("node", "step"), [("controller", "fetching 18 wheels"), ("controller", "a warning"), ("head", "pulling ray")]
)
def test_a_step_does_not_last_until_the_tests_end(node, step):
    (lane,) = compute_timeline_layout(Recording(0, 100, (Observation(node, step, 1),)), "").lanes
    assert not any(bar.width for bar in (*lane.states, *lane.steps))


def test_the_traffic_fills_the_chart_which_keeps_the_tests_clock():
    work = served_rows.judge_traffic("stalls", [], start=163).workload_stats
    layout = compute_period_layout(Recording(100, 300, work=tuple(work)), "", [], 163, 183)
    assert layout.axis.ticks[0] == (10, "65 s")
    assert max(layout.latency_chart.columns, key=lambda column: column.latency).left == pytest.approx(10, abs=1.1)
