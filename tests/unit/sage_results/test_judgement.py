"""One function judges every account: however its tests were cut up, and with any list of known failures."""

import random
from dataclasses import replace

import pytest

from sage_results.recording.account import Account, Scope
from sage_results.recording.identity import Identity, ListedTest
from sage_results.recording.judgement import judge
from sage_results.recording.known_failures import KnownFailure
from sage_results.recording.requirements import Requirement
from sage_results.recording.verdict import AttemptResult, Outcome, read_attempts
from sage_results.report.finished_test import FinishedTest

PASS, SKIP = ("PASS", ""), ("SKIP", "needs machines")
BUG, OTHER = ("FAIL", "worker-1 was 'lost'"), ("FAIL", "the head was 'stopped'")
INFRA, UNCLEAR = ("FAIL", "InfraError: worker-1 was 'lost'"), ("FAIL", "InconclusiveError: worker-1 was 'lost'")
HIDDEN = ("SKIP", "Failed test skipped using 'wip' tag.\n\nOriginal failure:\ndenied != ok")
CUT_SHORT = [("FAIL", "Execution terminated by signal"), ("FAIL", "Test execution stopped due to a fatal error.")]


def result(name, *attempts, run="", **fields):
    attempts = tuple(attempt for one in attempts for attempt in read_attempts(*one))
    identity = Identity("own.robot", name, fields.pop("row", ""))
    last = attempts[-1]
    return FinishedTest(
        name, last.outcome, 1, last.message, suite="Own", identity=identity, attempts=attempts, run=run, **fields
    )


def judged(*tests, known=(), left_out=(), requirement=Requirement("R", tests=("A",))):  # noqa: B008
    lines = tuple(KnownFailure(test, "BUG-7", words, "known.csv, row 2") for test, words in known)
    judgement = judge(Account("Own", tests, Scope((requirement,), lines, left_out, has_known_list=True)))
    return judgement.verdict, judgement.answers[0].state


def cut_up(rng, name, outcome):
    """Return results of several runs in which a test had only this outcome, if it ran at all."""
    results = []
    for run in rng.sample("abc", rng.randint(1, 3)):
        if results and rng.random() < 0.5:
            results.append(result(name, rng.choice([SKIP, *CUT_SHORT]), run=run))
            continue
        for _ in range(rng.randint(1, 3)):  # repetitions
            attempts = [outcome] * (rng.randint(1, 3) if outcome[0] == "FAIL" else 1)
            for _ in range(rng.randint(0, 2)):
                attempts.insert(rng.randint(0, len(attempts) - (outcome[0] != "FAIL")), rng.choice(CUT_SHORT))
            results.append(result(name, *attempts, run=run))
    return results


@pytest.mark.parametrize("seed", range(10))
def test_the_verdict_is_that_of_one_run_however_it_is_cut_up(seed):
    rng = random.Random(seed)
    for _ in range(40):
        outcomes = {name: rng.choice([PASS] * 9 + [BUG] * 3 + [OTHER, INFRA, UNCLEAR]) for name in "ABCD"}
        lists = {
            "known": [
                (name, "was 'lost'") for name in outcomes if rng.random() < (0.8 if outcomes[name] == BUG else 0.1)
            ],
            "requirement": Requirement("R", tests=tuple(rng.sample("ABCDE", 2))),
        }
        pieces = [piece for name, outcome in outcomes.items() for piece in cut_up(rng, name, outcome)]
        rng.shuffle(pieces)
        assert judged(*pieces, **lists) == judged(*(result(*item) for item in outcomes.items()), **lists), outcomes


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ([result("A", PASS), result("A", BUG), result("A", BUG)], ("failed", "failed")),
        ([result("A", BUG, PASS)], ("flaky", "failed")),
        ([result("A", INFRA, PASS)], ("flaky", "passed")),
        ([result("A", BUG, UNCLEAR)], ("failed", "failed")),
        ([result("A", BUG, run="a"), result("A", PASS, run="b")], ("failed", "failed")),
        ([result("A", UNCLEAR, run="a"), result("A", PASS, run="b")], ("inconclusive", "not run")),
        ([result("A", SKIP, run="a"), result("A", SKIP, run="b"), result("B", PASS)], ("inconclusive", "not run")),
        ([result("A", HIDDEN, run="a"), result("A", PASS, run="b")], ("inconclusive", "not run")),
        ([result("A", SKIP), result("A", PASS)], ("inconclusive", "not run")),
        ([result("A", PASS, row="raylet killed")], ("inconclusive", "not run")),
    ],
)
def test_a_pass_hides_nothing(results, expected):
    assert judged(*results) == expected


@pytest.mark.parametrize(
    ("other_row", "state"), [("b.robot:9 frozen, w", "passed"), ("b.robot:7 reboot, w", "not run")]
)
def test_labs_make_up_for_each_others_rows(other_row, state):
    first = result("A", PASS, run="a", rows_not_run=("a.robot:7 reboot, w: no power",))
    assert judged(first, result("A", PASS, run="b", rows_not_run=(f"{other_row}: no way",)))[1] == state


def test_a_missing_check_needs_a_lab_that_made_all():
    first, second = (result("A", PASS, run=run, not_checked=(f"not on {run}",)) for run in "ab")
    assert judged(first, second)[1] == "not run"
    assert judged(first, replace(second, not_checked=()))[1] == "passed"


def test_a_test_that_no_run_selected_keeps_its_tag_open():
    lists = {
        "requirement": Requirement("R", tags=("x",)),
        "left_out": (ListedTest(Identity("own.robot", "B"), ("x",)),),
    }
    assert judged(result("A", PASS, tags=("x",)), **lists)[1] == "not run"
    assert judged(result("A", PASS, tags=("x",)), result("B", PASS, tags=("x",), run="b"), **lists)[1] == "passed"


ROW = "own.robot:7 raylet killed, worker-1, 0 s: worker-1 was 'lost'"


@pytest.mark.parametrize(
    ("line", "outcome", "verdict"),
    [
        (("A", "WAS  'lost'"), BUG, "passed"),
        (("Own.A", "lost"), BUG, "passed"),
        (("A", "lost"), ("FAIL", f"{BUG[1]}\n\nEvidence of every node: results/A"), "passed"),
        (("A: raylet killed on worker-1", "lost"), ("FAIL", ROW), "passed"),
        (("A: reboot", "lost"), ("FAIL", ROW), "failed"),
        (("A", "raylet killed"), ("FAIL", ROW), "failed"),
        (("A", "los"), BUG, "failed"),
        (("A", "results"), ("FAIL", f"{BUG[1]}\n\nEvidence of every node: results/A"), "failed"),
        (("B", "lost"), BUG, "failed"),
        (("A", "lost"), OTHER, "failed"),
        (("A", "lost"), PASS, "failed"),
        (("A: reboot", "lost"), PASS, "failed"),
        (("A", "lost"), INFRA, "infra"),
        (("A", "lost"), UNCLEAR, "inconclusive"),
        (("A", "lost"), ("FAIL", "No keyword with name 'Is Lost' found."), "failed"),
        (("A", "lost"), ("FAIL", f"{BUG[1]}\n\nAlso failed:\nthe test left behind a process"), "failed"),
        (("A", "lost"), ("FAIL", f"{BUG[1]}\n\nAlso teardown failed:\nInfraError: no answer"), "infra"),
        (("A", "lost"), ("FAIL", f"Several failures occurred:\n\n1) {ROW}\n\n2) {OTHER[1]}"), "failed"),
        (("A", "lost"), ("FAIL", f"Several failures occurred:\n\n1) {ROW}\n\n2) {UNCLEAR[1]}"), "inconclusive"),
    ],
)
def test_only_the_listed_failure_is_known(line, outcome, verdict):
    found, state = judged(result("A", outcome), known=[line])
    assert (found, state == "accepted") == (verdict, verdict == "passed")
    assert state != "passed"


def test_a_bug_of_one_lab_stays_known_beside_a_pass_on_another():
    tests = result("A", BUG, run="a"), result("A", PASS, run="b")
    assert judged(*tests, known=[("A", "lost")]) == ("passed", "accepted")


def test_a_line_for_a_row_that_did_not_run_stays():
    known, requirement = [("A: reboot", "lost")], Requirement("R")
    for test in (result("A", PASS, rows_not_run=("a.robot:7 reboot, w: no power",)), result("A", PASS, row="frozen")):
        assert judged(test, known=known, requirement=requirement)[0] == "passed"


def test_a_failure_that_the_runs_list_excused_fails_under_another_list():
    test = replace(result("A", BUG), attempts=(AttemptResult(Outcome.KNOWN, BUG[1]),))
    assert judged(test) == ("failed", "failed")
