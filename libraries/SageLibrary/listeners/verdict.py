"""Completes the verdict of a test by what its own steps do not check."""

from __future__ import annotations

import os
import re
import time
from typing import TYPE_CHECKING

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn
from robot.utils import ErrorDetails

from sage_lab import Lab, LabError
from sage_lab.faults import Origin
from sage_results.recording.rows import called, named
from sage_results.recording.verdict import InconclusiveError, InfraError, Outcome, outcome_of
from SageLibrary.blame import excused
from SageLibrary.listeners.operations import OperationCheck
from SageLibrary.tags import BREAKS, OPERATION

if TYPE_CHECKING:
    from SageLibrary.context import Context

ROBOT_TIMEOUT = re.compile(r"(Setup failed:\s*)?(Test|Keyword) timeout .* exceeded\.")
LEFT_BY = {
    Origin.TEST: (AssertionError, "the test left behind"),
    Origin.LAB: (InfraError, "a fault was healed, and the lab left behind"),
    Origin.UNKNOWN: (InconclusiveError, "it is unknown who left behind"),
}
"""What kind of failure something left behind is, and how its message begins; the most severe first."""


class VerdictListener:
    """Fails a test that leaves residue, or whose operations reported what the nodes do not show.

    It has to come before the listeners that record or count results.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context
        self._residue = context.residue
        self._operations = OperationCheck(context)
        self._began_with_lab = False
        self._began = 0.0
        self._cleanups = 0

    def start_library_keyword(self, _: running.Keyword, keyword: running.LibraryKeyword, __: result.Keyword) -> None:
        """Before an operation the nodes are looked at, unless it is known how they are."""
        if OPERATION in keyword.tags and self._context.has_lab:
            self._operations.begin()

    def end_library_keyword(self, _: running.Keyword, keyword: running.LibraryKeyword, __: result.Keyword) -> None:
        """Check what an operation did."""
        if not self._context.has_lab:
            return
        broke = BREAKS in keyword.tags
        self._operations.end(broke=broke, changed=broke or not (OPERATION in keyword.tags or "Should" in keyword.name))

    def start_test(self, data: running.TestCase, _: result.TestCase) -> None:
        """Note how the nodes are."""
        self._context.last_result = None  # that of an earlier test proves nothing in this one
        self._began_with_lab = self._context.has_lab
        if self._began_with_lab:
            self._residue.begin(self._context.lab, data.parent.full_name)
        self._began = time.monotonic()
        if self._cleanups != self._context.cleanups.count:  # they may have restarted nodes
            self._cleanups = self._context.cleanups.count
            self._operations.forget()

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        """Add what was found to the test's message. A test that is infra or inconclusive gets that as a tag."""
        if BuiltIn().dry_run_active:
            return
        if data.template:
            _name_rows(data, result)
        if self._began_with_lab and self._context.has_lab:
            self._excuse_timeout(result)
            self._look_for_residue(self._context.lab, result)
            if problems := self._operations.problems():
                _add_failure(result, AssertionError("\n".join(problems)))
        outcome = outcome_of(result.status, result.message)
        if outcome in {Outcome.INFRA, Outcome.INCONCLUSIVE}:
            result.tags.add(f"verdict-{outcome.value}")

    def _excuse_timeout(self, result: result.TestCase) -> None:
        """Robot's own timeouts do not pass through `SageLibrary.run_keyword`."""
        if result.failed and ROBOT_TIMEOUT.fullmatch(result.message):
            error = AssertionError(result.message)
            verdict = excused(error, self._context.pulse.lost_since(self._began), time.monotonic() - self._began)
            result.message = _as_raised(verdict)

    def _look_for_residue(self, lab: Lab, result: result.TestCase) -> None:
        try:
            left = self._residue.end(lab)
        except LabError as error:
            problem: AssertionError = InfraError(f"the nodes could not be inspected after the test: {error}")
        else:
            if not left:
                return
            kind, begin = next(LEFT_BY[origin] for origin in LEFT_BY if origin in {leak.origin for leak in left})
            problem = kind(f"{begin}: {'; '.join(map(str, left))}")
        _add_failure(result, problem)


def _name_rows(data: running.TestCase, result: result.TestCase) -> None:
    """Name the row in each failure of a table."""
    rows = []
    for row, ended in zip(data.body, result.body, strict=False):
        if ended.failed and row.source and row.source.suffix == ".robot":
            cells = row.args or (row.name,) if isinstance(row, running.Keyword) else ()
            rows.append((called(os.path.relpath(row.source), row.lineno, cells), ended.message))
    result.message = named(result.message, rows)


def _add_failure(result: result.TestCase, problem: AssertionError) -> None:
    result.message = "\n\n".join([*([result.message] if result.failed else []), _as_raised(problem)])
    result.status = "FAIL"


def _as_raised(error: Exception) -> str:
    """The message that a test has when a keyword raises this."""
    return str(ErrorDetails(error).message)
