"""Why a job of somebody's own did not come through, and what would help it."""

from __future__ import annotations

from pathlib import Path

import pytest
from robot import running
from robot.utils import timestr_to_secs

from sage_apps.driver import ProgramResult
from sage_apps.jobs.survival import LONGEST, PATIENCE_SECONDS
from sage_apps.spec.job import problem_of

TRACE = """Traceback (most recent call last):
  File "my_job.py", line 9, in <module>
ray.exceptions.ActorDiedError: The actor died unexpectedly before finishing this task.
\tclass_name: Progress
"""


@pytest.mark.parametrize(
    ("ended", "problem"),
    [
        (ProgramResult(0, "0%\nanswer 42\n", "a warning"), ""),
        (ProgramResult(0, "0%\nanswer 41\n", ""), "its output ended with 'answer 41', should have 'answer 42'"),
        (ProgramResult(None, "0%\n10%\n", ""), "it had not ended; its last output: 10%"),
        (ProgramResult(2, "", "usage: my_job.py"), "it ended with status 2: usage: my_job.py"),
        (ProgramResult(1, "", ""), "it ended with status 1: nothing"),
        (
            ProgramResult(1, "0%", TRACE),
            "it ended with status 1: ray.exceptions.ActorDiedError: The actor died unexpectedly before finishing this "
            "task.\n"
            "  -> actor Progress was away: give it max_restarts, and its calls max_task_retries if they may be "
            "executed twice; a restart loses its state, unless its constructor restores it",
        ),
    ],
)
def test_what_became_of_it(ended: ProgramResult, problem: str) -> None:
    assert problem_of(ended, "answer 42") == problem


def test_no_test_ends_before_the_time_that_its_job_may_take() -> None:
    """Half of the quiet time until the fault comes, then three times that and some patience."""
    suite = running.TestSuite.from_file_system(Path(__file__).parents[4] / "resources/try.robot")
    most = 3.5 * LONGEST.total_seconds() + PATIENCE_SECONDS
    assert all(timestr_to_secs(test.timeout) > most for test in suite.all_tests)
