"""A gallery of recorded jobs: each breaks a promise in its own way, or keeps it in a suspicious one."""

from dataclasses import replace
from pathlib import Path

import pytest

from sage_apps.driver import ProgramResult
from sage_apps.jobs.losses import OutcomeCounts
from sage_apps.jobs.promise import JobPromise
from sage_apps.jobs.result_files import ResultContent
from sage_apps.jobs.verdict import JobRun, JobRunChecker
from sage_apps.spec.job import Job
from sage_apps.spec.sources import ApplicationSources
from sage_results.recording.events import Event
from sage_results.recording.verdict import WrongResultError

OUTPUT, SAME, QUICK = "converting\ndone\n", "same output", "finish within 60 s"
LOST = {"finished": {"convert": 8}, "failed": {"convert": 1}}


def run(output=OUTPUT, status=0, seconds=10, rows=None, tally=None, shared_files=9):
    counts = OutcomeCounts.from_run("", [Event(0, "tally", "", tally or {"finished": {"convert": 9}})])
    files = {} if rows is None else {"out.txt": ResultContent(list(rows), "lines", True)}
    return JobRun(ProgramResult(status, output, "", seconds), None, None, counts, files, 0, shared_files)


def make_checker(promises, rows=None, expect=""):
    job = Job("job", ApplicationSources(Path(), (), {}), result_file_patterns=() if rows is None else ("out.txt",))
    job = replace(job, expected_text=expect)
    return JobRunChecker(job, list(map(JobPromise.parse, promises)), run(rows=rows), lambda: run(rows=rows))


@pytest.mark.parametrize(
    ("faulted", "promises", "rows", "expected"),
    [
        pytest.param(run(status=1), [], None, {"finish": "broken"}, id="crashes"),
        pytest.param(run(status=None), [], None, {"finish": "broken"}, id="hangs"),
        pytest.param(run(tally=LOST), [], None, {"lose no work": "broken"}, id="swallows a lost task"),
        pytest.param(run(tally=LOST), [SAME], None, {"lose no work": "not shown"}, id="prints nothing of its work"),
        pytest.param(
            run(tally=LOST, rows="a"), [], "ab", {"lose no work": "broken", "be right": "broken"}, id="drops a row"
        ),
        pytest.param(run(tally=LOST, rows="ab"), [], "ab", {}, id="recomputes a lost task"),
        pytest.param(run(rows="abb"), [], "ab", {"be right": "broken"}, id="appends a row twice"),
        pytest.param(run(rows=""), [], "", {"be right": "not shown"}, id="writes an empty file"),
        pytest.param(run("converting\nERROR: 3\ndone\n"), [SAME], None, {SAME: "broken"}, id="prints an error"),
        pytest.param(run("converting\n"), [SAME], None, {SAME: "broken"}, id="ends early"),
        pytest.param(
            run("converting\n(raylet) a worker died\nERROR: 3\ndone\n"),
            [SAME],
            None,
            {SAME: "not shown"},
            id="prints an error after the raylet",
        ),
        pytest.param(run("converting\n(convert pid=7) again\ndone\n"), [SAME], None, {}, id="repeats a task's line"),
        pytest.param(run(seconds=61), [QUICK], None, {QUICK: "broken"}, id="is slow"),
        pytest.param(
            run(seconds=300, tally=LOST), [QUICK], None, {QUICK: "broken", "lose no work": "broken"}, id="gives up"
        ),
        pytest.param(run(seconds=59), [QUICK, SAME], None, {}, id="is just in time"),
    ],
)
def test_each_promise_of_a_job_has_its_result(faulted, promises, rows, expected):
    results = make_checker(promises, rows).evaluate_run(faulted)
    assert {result.promise: result.state for result in results if result.state != "held"} == expected


RETRIED = {"finished": {"convert": 9}, "failed": {"convert": 1}}


@pytest.mark.parametrize(
    ("faulted", "state"),
    [
        pytest.param(run(tally=RETRIED), "held", id="repeats a failed call"),
        pytest.param(run(tally=RETRIED, shared_files=8), "not shown", id="repeats the wrong call"),
        pytest.param(run(tally={"finished": {"convert": 8}, "unfinished": {"convert": 1}}), "not shown", id="cancels"),
        pytest.param(run(tally={"finished": {"convert": 9}, "unfinished": {"convert": 1}}), "held", id="speculates"),
        pytest.param(run(tally=LOST), "broken", id="swallows a lost task"),
        pytest.param(
            run(tally={**LOST, "finished": {"convert": 8, "by_hand": 1}}), "not shown", id="does it otherwise"
        ),
    ],
)
def test_an_expected_text_does_not_vouch_for_all_work(faulted, state):
    assert make_checker([], expect="done").evaluate_run(faulted)[0].state == state


@pytest.mark.parametrize(
    ("output", "errors", "state"),
    [
        ("expected total 276, got 20\ntotal 20", "", "not shown"),
        ("total 276\ntotal 300", "", "not shown"),
        ("gave up", "expected total 276", "not shown"),
        ("total 20\ntotal 276", "", "held"),
        ("resumed; total 276", "", "held"),
    ],
)
def test_an_expected_text_that_is_only_quoted_shows_nothing(output, errors, state):
    checker = replace(make_checker([], expect="total 276"), baseline=run("total 276"))
    faulted = replace(run(), program_result=ProgramResult(0, output, errors, 10))
    assert checker.evaluate_run(faulted)[1].state == state


@pytest.mark.parametrize(
    ("names", "contents", "state"),
    [
        (("ann", "bob"), ("3", "1\n2"), "not shown"),
        (("ann", "bob"), ("1", "2\n3"), "not shown"),
        (("day=1/part", "day=2/part"), ("1", "2\n3"), "not shown"),
        (("part-1", "part-2"), ("1", "2\n3"), "held"),
    ],
)
def test_rows_must_stay_in_their_files_unless_those_are_parts(names, contents, state):
    def write(texts):
        files = {name: text.encode() for name, text in zip(names, texts, strict=True)}
        return replace(run(), result_content_by_pattern={"out.txt": ResultContent.from_files("*", files, list)})

    normal = write(("1\n2", "3"))
    checker = replace(make_checker([], rows=""), baseline=normal, get_control_run=lambda: normal)
    assert checker.evaluate_run(write(contents))[1].state == state


@pytest.mark.parametrize(("calls_in_control_run", "state"), [(9, "broken"), (8, "not shown")])
def test_fewer_calls_prove_a_loss_only_if_their_number_is_steady(calls_in_control_run, state):
    control_run = run(tally={"finished": {"convert": calls_in_control_run}})
    checker = replace(make_checker([]), get_control_run=lambda: control_run)
    assert checker.evaluate_run(run(tally={**LOST, "finished": {"convert": 4}}))[0].state == state


def test_a_failed_tune_trial_hides_no_lost_task():
    tally = {"finished": {"convert": 8}, "failed": {"convert": 1, "Trainer.step": 1}}
    counts = OutcomeCounts.from_run("Trial task failed for trial a", [Event(0, "tally", "", tally)])
    baseline = run(tally={"finished": {"convert": 9, "Trainer.step": 1}}).outcome_counts
    assert list(counts.find_lost_work(baseline)) == ["1 call of convert"]


@pytest.mark.parametrize(("row", "is_different"), [(b"ann,refund\n", True), (b"name,kind\n", False)])
def test_a_repeated_row_is_not_taken_for_a_header(row, is_different):
    files = {"a.csv": b"ann,refund\n", "b.csv": b"name,kind\nbob,refund\n"}
    once, twice = (ResultContent.from_files("*.csv", one, list) for one in (files, {**files, "c.csv": row}))
    assert bool(once.describe_difference(twice)) == is_different


def test_the_first_line_names_every_broken_promise():
    with pytest.raises(WrongResultError, match=r"^[^\n]*lost 1 call[^\n]*should be 60 s at most; the check failed\n"):
        make_checker([QUICK]).check_run(run(seconds=90, tally=LOST), 1, check_problem="the check failed")
