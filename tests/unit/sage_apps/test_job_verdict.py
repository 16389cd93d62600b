"""A faulted run is compared with runs without faults: its results, and the losses that Ray reports."""

import gzip
from dataclasses import replace
from pathlib import Path

import pytest

from sage_apps.driver import ProgramResult
from sage_apps.jobs.losses import OutcomeCounts
from sage_apps.jobs.result_files import ResultContent
from sage_apps.jobs.verdict import JobRun, JobRunChecker
from sage_apps.observers.fates import ActorFate, ActorOutcome, Fates
from sage_apps.spec.job import Job
from sage_apps.spec.sources import ApplicationSources
from sage_results.recording.events import Event
from sage_results.recording.verdict import InconclusiveError, WrongResultError


def content(pattern, *contents):
    files = {f"{number}{pattern}": data for number, data in enumerate(contents)}
    return ResultContent.from_files(
        pattern, files, lambda tables: [table.decode().split()[1:] or None for table in tables]
    )


@pytest.mark.parametrize(
    ("pattern", "before", "after", "difference"),
    [
        ("*.csv", [b"1\n2\n", b"3\n"], [b"3\n1\n", b"2\n"], ""),
        ("*.csv", [b"n\n1\n2\n"], [b'"n"\r\n2\r\n', b"n\n1\n"], ""),
        ("*.csv", [b"1\n2\n"], [b"1\n", b"1\n"], "1 missing rows, such as '2' and 1 extra rows, such as '1'"),
        ("*.csv", [b'1,"a\nb"\n2,"c\nd"\n'], [b'1,"a\nd"\n2,"c\nb"\n'], "2 missing rows"),
        ("a.csv", [b"1\n2\n"], [b"2\n1\n"], "the same rows in another order"),
        ("*.jsonl", [b'{"a":1,"b":2}\n{"a":3}\n'], [b'{"a": 3}', b'{"b": 2, "a": 1}'], ""),
        ("*.csv.gz", [gzip.compress(b"1\n", mtime=1)], [gzip.compress(b"1\n", mtime=2)], ""),
        ("*", [b"PAR1 a b"], [b"PAR1 b", b"PAR1 a"], ""),
        ("*", [b"PAR1\0a"], [b"PAR1\0b"], "1 missing files (compared byte by byte)"),
        ("*.npy", [b"\x93a\nb\n"], [b"b\n\x93a\n"], "1 missing files (compared byte by byte)"),
    ],
)
def test_files_are_compared_by_their_format(pattern, before, after, difference):
    found = content(pattern, *before).describe_difference(content(pattern, *after))
    assert (found[: len(difference)], bool(found)) == (difference, bool(difference))


def run(output="", rows="", **counts):
    results = {"a.txt": content("a.txt", "\n".join(rows).encode())} if rows else {}
    return JobRun(
        ProgramResult(0, output, ""),
        None,
        None,
        OutcomeCounts.from_run(output, [Event(0, "tally", "", counts)]),
        results,
        0,
    )


def verdict(baseline, faulted, control=None):
    job = Job("job", ApplicationSources(Path(), (), {}), result_file_patterns=tuple(baseline.result_content_by_pattern))
    judge = JobRunChecker(job, [], baseline, lambda: control or baseline)
    try:
        judge.check_run(faulted, 1)
    except (WrongResultError, InconclusiveError) as error:
        return "failed" if isinstance(error, WrongResultError) else "inconclusive", str(error)
    return "passed", judge.summarize_run(faulted)


ONE_TRIAL, TWO_TRIALS = (run(f"ERROR Trials did not complete: [{names}]") for names in ("t_0", "t_0, t_1"))


@pytest.mark.parametrize(
    ("runs", "outcome", "message"),
    [
        ((run(), TWO_TRIALS), "failed", "lost 2 Tune trials\n  -> a trial of Ray Tune was not run again"),
        ((ONE_TRIAL, ONE_TRIAL), "passed", ""),
        ((ONE_TRIAL, TWO_TRIALS, run()), "inconclusive", "two runs without faults also differ"),
        ((run(), run("Ignoring this exception with remaining max_errored_blocks=1")), "failed", "1 Ray Data block"),
        ((run(finished={"f": 9}), run(finished={"f": 7}, failed={"f": 2})), "failed", "lost 2 calls of f"),
        ((run(finished={"f": 9}), run(finished={"f": 9}, failed={"f": 2})), "passed", ""),
        ((run(finished={"A.f": 1}), run(failed={"A.f": 1}, dead={"A": 1})), "failed", "max_restarts"),
        ((run(rows="a", finished={"f": 1}), run(rows="a", failed={"f": 1})), "passed", "it lost 1 call of f"),
        ((run("sum 9"), run("sum 4", restarted={"A": 1})), "inconclusive", "may have lost its state"),
        ((run(rows="ab"), run(rows="ac")), "failed", "'a.txt' differs"),
        ((run(rows="ab"), run(rows="ac"), run(rows="ad")), "inconclusive", "two runs without faults differ in 'a.txt'"),
        ((run(rows="ab"), run(rows="c"), run(rows="de")), "failed", "2 missing lines"),
        ((run(rows="abc"), run(rows="bac"), run(rows="cab")), "passed", "the same 3 lines"),
        ((run(rows="abc"), run(rows="bad"), run(rows="cab")), "failed", "1 missing lines"),
    ],
)
def test_only_a_loss_that_the_fault_caused_fails(runs, outcome, message):
    found = verdict(*runs)
    assert (found[0], message in found[1]) == (outcome, True), found


def calls(finished, raised=0, died=0, rows=""):
    counts = {"finished": finished, "failed": raised + died, "raised": raised}
    return run(rows=rows, **{outcome: {"f": count} for outcome, count in counts.items() if count})


@pytest.mark.parametrize(
    ("baseline", "faulted", "outcome", "message"),
    [
        pytest.param(calls(7, 3), calls(7, 3), "passed", "", id="as many exceptions"),
        pytest.param(calls(7, 3), calls(9, 1), "passed", "", id="fewer exceptions"),
        pytest.param(calls(7, 3), calls(4, 6), "inconclusive", "some do without faults too", id="more exceptions"),
        pytest.param(calls(7, 3), calls(7, 6), "passed", "", id="more exceptions, resubmitted"),
        pytest.param(calls(7, 3, rows="a"), calls(4, 6, rows="a"), "passed", "", id="more exceptions, same result"),
        pytest.param(calls(7, 3, rows="a"), calls(4, 6, rows="b"), "failed", "differs", id="another result"),
        pytest.param(calls(7, 3), calls(4, 5, died=1), "failed", "lost 1 call of f", id="a death among exceptions"),
        pytest.param(calls(7, 3), calls(4, 6, died=1), "inconclusive", "without faults too", id="a resubmitted death"),
        pytest.param(calls(7, 3), calls(7, 2, died=1), "failed", "lost 1 call", id="a death instead of an exception"),
        pytest.param(calls(7, 3), calls(7, 0, died=1), "passed", "", id="every failure is resubmitted"),
        pytest.param(calls(10), calls(8, 2), "failed", "retry_exceptions", id="exceptions only under the fault"),
        pytest.param(calls(10), calls(8, 1, died=1), "failed", "max_retries", id="an exception after a death"),
    ],
)
def test_exceptions_are_lost_work_only_if_the_task_raises_none_without_faults(baseline, faulted, outcome, message):
    found = verdict(baseline, faulted)
    assert (found[0], message in found[1]) == (outcome, True), found


def test_a_death_proves_no_loss_if_the_number_of_calls_varies_without_faults():
    outcome, message = verdict(calls(7, 3), calls(7, 2, died=1), control=calls(7, 5))
    assert (outcome, "also differ by the number of calls of f" in message) == ("inconclusive", True), message


def test_an_actor_that_was_not_called_after_its_death_was_not_tested():
    assert run(dead={"A": 1, "B": 1}, failed={"B.f": 1}).outcome_counts.find_unnoticed_actor_deaths(
        run().outcome_counts
    ) == {"A"}


def test_a_run_without_rays_record_passes_only_by_its_result():
    unread = OutcomeCounts.from_run("", [])
    assert verdict(run(), replace(run(), outcome_counts=unread))[0] == "inconclusive"
    outcome, message = verdict(run(rows="a"), replace(run(rows="a"), outcome_counts=unread))
    assert (outcome, "could not be read" in message) == ("passed", True)


@pytest.mark.parametrize(("rows", "is_advised"), [("abb", True), ("abc", False), ("aa", False)])
def test_duplicated_rows_get_advice(rows, is_advised):
    outcome, message = verdict(run(rows="ab"), run(rows=rows))
    assert (outcome, "idempotent" in message) == ("failed", is_advised)


def test_no_promise_is_held_on_a_count_of_zero():
    assert JobRunChecker(Job("job", ApplicationSources(Path(), (), {})), [], run(), run).evaluate_run(run()) == []


def test_a_lost_call_of_a_restarted_actor_needs_only_retries():
    faulted = run(failed={"A.f": 1}, restarted={"A": 1})
    counts = replace(faulted.outcome_counts, fates=Fates([ActorFate("A", ActorOutcome.RESTARTED, -1, retries=0)]))
    _, message = verdict(run(finished={"A.f": 1}), replace(faulted, outcome_counts=counts))
    assert ("give them max_task_retries" in message, "max_restarts" in message) == (True, False)


@pytest.mark.parametrize("was_replaced", [False, True])
def test_a_pool_gets_advice_only_if_it_has_shrunk(was_replaced):
    fates = Fates([ActorFate("Worker", ActorOutcome.DEAD, pulls_work=True, was_replaced=was_replaced)])
    hints = replace(run(dead={"Worker": 1}).outcome_counts, fates=fates).advise_on_dead_actors(run().outcome_counts)
    assert ("the busy actor Worker died for good: give it max_restarts" in str(hints)) != was_replaced


@pytest.mark.parametrize(
    ("baseline", "faulted", "control", "outcome"),
    [
        pytest.param(calls(3), calls(39, died=1), calls(40), "inconclusive", id="a short baseline"),
        pytest.param(calls(39), calls(39, died=1), calls(40), "inconclusive", id="short by the lost call"),
        pytest.param(calls(0), calls(0, died=1), calls(1), "inconclusive", id="the only call is unrecorded"),
        pytest.param(calls(40), calls(44, died=1), calls(40), "passed", id="a batch was repeated"),
        pytest.param(calls(3), calls(40), calls(40), "passed", id="no call failed"),
        pytest.param(calls(3, rows="a"), calls(39, died=1, rows="a"), calls(40), "passed", id="equal result files"),
    ],
)
def test_a_failed_call_passes_as_repeated_only_if_the_normal_count_is_certain(baseline, faulted, control, outcome):
    assert verdict(baseline, faulted, control)[0] == outcome


@pytest.mark.parametrize(
    ("is_untouched", "left_by_actors", "expect", "state"),
    [(True, 2, "15", "held"), (False, 2, "15", "not shown"), (True, 1, "15", "not shown"), (True, 2, "", "not shown")],
    ids=["untouched", "a fault that can delay calls", "cancelled, or left by the driver", "no result"],
)
def test_the_result_decides_on_an_actors_unreported_calls_if_no_fault_reached_them(
    is_untouched, left_by_actors, expect, state
):
    baseline = run("15", finished={"f": 6})
    faulted = run("15", finished={"f": 4}, unfinished={"f": 2}, left_by_actors={"f": left_by_actors})
    job = Job("job", ApplicationSources(Path(), (), {}), expected_text=expect)
    results = JobRunChecker(job, [], baseline, lambda: baseline).evaluate_run(
        replace(faulted, is_untouched=is_untouched)
    )
    assert (results[0].promise, results[0].state) == ("lose no work", state)


@pytest.mark.parametrize(
    ("normal", "failed", "expect", "state"),
    [
        pytest.param({"made_by_actors": {"f": 3}}, 1, "", "not shown", id="both runs are cut by a killed actor"),
        pytest.param({"unfinished": {"f": 2}}, 1, "", "not shown", id="both runs are cut by the driver's exit"),
        pytest.param({"made_by_actors": {"f": 3}}, 1, "15", "held", id="the result decides"),
        pytest.param({"made_by_actors": {"f": 3}}, 0, "", "held", id="no call failed"),
        pytest.param({"made_by_actors": {"g": 3}}, 1, "", "held", id="the driver repeated its call"),
    ],
)
def test_equally_short_records_do_not_show_that_a_failed_call_was_repeated(normal, failed, expect, state):
    baseline, faulted = run("15", finished={"f": 3}, **normal), run("15", finished={"f": 5}, failed={"f": failed})
    job = Job("job", ApplicationSources(Path(), (), {}), expected_text=expect)
    results = JobRunChecker(job, [], baseline, lambda: baseline).evaluate_run(faulted)
    assert (results[0].promise, results[0].state) == ("lose no work", state)
