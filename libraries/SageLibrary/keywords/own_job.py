"""Keywords for a user's own job: does it survive a fault, and what would help it."""

from __future__ import annotations

import re
import time
from datetime import timedelta
from pathlib import Path

from robot.api.deco import keyword
from robot.libraries.BuiltIn import BuiltIn

from sage_lab.faults import FaultKind
from SageLibrary.arguments.target import Target
from SageLibrary.context import Context
from SageLibrary.keywords.component import Component
from SageLibrary.steps.drivers import driver_environ, driver_python, gcs_address
from SageLibrary.steps.faults import inject_and_heal
from SageLibrary.steps.health import await_seen_running
from SageLibrary.tags import breaks
from SageLibrary.work.driver import Driver, Ended

LONGEST = timedelta(minutes=10)
PATIENCE_SECONDS = 90.0
"""So much longer than three times its quiet time a job may take."""
ERROR_LENGTH = 200
"""The most characters of an error that are shown."""
ADVICE = {
    "WorkerCrashedError|NodeDiedError|LocalRayletDiedError": "a task died and was not run again: give it max_retries",
    "ActorDiedError|ActorUnavailableError": (
        "an actor was away: give it max_restarts, and its calls max_task_retries if they may be executed twice"
    ),
    "ObjectLostError|OwnerDiedError|ObjectReconstructionFailed": (
        "an object was lost: return it from a task, which Ray can run again, instead of putting it with ray.put"
    ),
}
"""What to change in a job, by the errors of Ray that ended it."""


class OwnJobKeywords(Component):
    """A job of one's own.

    `sage-test try my_job.py` runs these for the faults that a job may meet.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._job = Path()
        self._expected = ""
        self._quiet_seconds = 0.0

    @keyword
    def the_job_runs_quietly(self, job: Path, expected: str = "") -> None:
        """Run a Ray program on the head while nothing breaks. It has to end well, and to print what is ``expected``.

        `ray.init()` finds the cluster by itself. How long it takes is the measure for `The Job Should Come Through`.

        | The Job Runs Quietly | my_job.py | answer 42 |
        """
        self._job, self._expected = job, expected
        began = time.monotonic()
        ended = self._begin().wait(LONGEST.total_seconds())
        self._quiet_seconds = time.monotonic() - began
        if problem := problem_of(ended, self._expected):
            raise AssertionError(f"{job} does not come through while nothing breaks: {problem}")

    @keyword(tags=breaks())
    def the_job_should_come_through(self, kind: FaultKind, target: Target, lasting: timedelta) -> None:
        """Run the job again; when half of its usual time is over, the fault comes and goes. It ends as it did quietly.

        The error names what to change in the job, where that is known.

        | The Job Should Come Through | raylet killed | the busiest worker | 0 s |
        """
        await_seen_running(self.context)
        began = time.monotonic()
        job = self._begin()
        try:
            time.sleep(self._quiet_seconds / 2)
            inject_and_heal(self.context, kind, target, lasting)
        finally:
            ended = job.wait(3 * self._quiet_seconds + PATIENCE_SECONDS)
        seconds = time.monotonic() - began
        if problem := problem_of(ended, self._expected):
            raise AssertionError(f"after {seconds:.0f} s {problem}")
        slower = seconds / self._quiet_seconds
        BuiltIn().set_test_message(f"right after {seconds:.1f} s, {slower:.1f} times as long as quietly")

    def _begin(self) -> Driver:
        environ = {"RAY_ADDRESS": gcs_address(self.context), **driver_environ(self.context)}
        return Driver(self.context.lab, driver_python(self.context), [self._job], [self._job.name], environ)


def problem_of(ended: Ended, expected: str) -> str:
    """Why a job did not come through, and what would help it; nothing when it did."""
    if ended.status is None:
        return f"it had not ended; its last output: {_last_line(ended.output + ended.errors)}"
    if ended.status:
        advice = [text for errors, text in ADVICE.items() if re.search(errors, ended.errors)]
        return "; ".join([f"it ended with status {ended.status}: {_error(ended.errors)}", *advice])
    if expected not in ended.output:
        return f"its output ended with '{_last_line(ended.output)}', should have '{expected}'"
    return ""


def _error(text: str) -> str:
    """The last exception in what a program wrote, else its last line."""
    found = re.findall(r"^[\w.]*(?:Error|Exception)\b.*", text, re.MULTILINE)
    return found[-1][:ERROR_LENGTH] if found else _last_line(text)


def _last_line(text: str) -> str:
    return (text.strip().splitlines() or ["nothing"])[-1]
