"""A failed job's message quotes the program, not Ray's log."""

from __future__ import annotations

import pytest

from sage_apps.driver import ProgramResult
from sage_apps.observers.advice import STORAGE_FAULT_ADVICE, RunConditions, get_error_advice
from sage_apps.spec.job import problem_of

NOISE = (
    "\x1b[33m(raylet)\x1b[0m Raylet is terminated. Last lines:\n"
    "    [2026-01-01 19:13:12,820 I 64 64] (raylet) worker_pool.cc:832: started\n"
    "2026-01-01 19:12:43,847\tINFO worker.py:1680 -- Disconnected\n"
)


def test_a_wrong_output_is_quoted_without_noise():
    assert "ended with '[1, 2]', should" in problem_of(ProgramResult(0, f"[1, 2]\n{NOISE}", ""), "[9, 10]")


@pytest.mark.parametrize(("output", "is_explained"), [("pi is 3.1415", True), ("pi is 2.7", False)])
def test_a_mismatch_within_a_longer_number_is_explained(output, is_explained):
    problem = problem_of(ProgramResult(0, output, ""), "is 3.14")
    assert problem.endswith("should have 'is 3.14' (a number must match as a whole)") is is_explained


@pytest.mark.parametrize(
    ("errors", "quoted"),
    [
        ("no input given\n", "no input given"),
        ('Traceback (most recent call last):\n  File "a.py"\nshop.SoldOut: item 3\nbye\n', "shop.SoldOut: item 3"),
        (
            "ray.train.WorkerGroupError: Training failed due to worker errors:\n[Rank 1 Error Snippet]:\n"
            "A worker health check failed.\nWorker info: Worker(\n",
            "worker errors: A worker health check failed.",
        ),
    ],
)
def test_the_cause_of_a_failure_is_quoted(errors, quoted):
    assert problem_of(ProgramResult(1, "", errors + NOISE), "").splitlines()[0].endswith(quoted)


def test_advice_on_memory_covers_a_fault_that_fills_any_node():
    (advice,) = get_error_advice("ray.exceptions.OutOfMemoryError: 1 worker(s) were killed")
    assert "'memory hog'" in advice
    assert "max_restarts" in advice


def test_a_storage_fault_is_not_taken_for_a_wrong_setting():
    assert get_error_advice("Unable to set up cluster storage", RunConditions.STORAGE_FAULT) == [STORAGE_FAULT_ADVICE]


@pytest.mark.parametrize("error", ["TuneError", "WorkerGroupError"])
def test_advice_on_restarts_names_fail_fast_and_not_the_storage(error):
    (advice,) = get_error_advice(error)
    assert "fail_fast" in advice
    assert "storage_path" not in advice
