"""Keeps a test from passing if an operation failed unread, or if the test did not get all that it asked for."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn
from robot.utils import ErrorDetails

from sage_cluster import OperationResult
from sage_harness.blame import make_operation_error, reclassify_if_lab_failed
from sage_harness.vocabulary.checks import KeywordCall, find_keyword_call
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.checker.dry_run_places import format_location
from SageLibrary.checker.empty_checks import RESULT_CHECKS, returns_result
from SageLibrary.translation.localisation import localize_error

if TYPE_CHECKING:
    from sage_harness.context import Context

RETURNING_RUNNERS = {"Run Keyword", "Run Keyword If", "Wait Until Keyword Succeeds"}
"""The keywords of Robot that return the value of the keyword that they run."""


class AccountListener:
    """Tracks failed operations until a step reads them, and reports the rest together with the `Omissions`.

    A suite's setup or teardown is failed here. For a test, `VerdictListener` calls `pop_problems`.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context) -> None:
        self._context = context
        self._unread: list[tuple[OperationResult, Exception]] = []

    def end_library_keyword(
        self, data: running.Keyword, keyword: running.LibraryKeyword, outcome: result.Keyword
    ) -> None:
        """Note the operations that failed in this keyword, and forget the one that it has read."""
        if (call := find_keyword_call(keyword)) and not outcome.not_run:
            failures, self._context.unread_failures = self._context.unread_failures, []
            if call.name in RESULT_CHECKS:
                self._unread = [entry for entry in self._unread if entry[0] is not self._context.last_result]
            elif outcome.passed and failures and _needs_reader(data, call):
                self._unread += [(failure, self._make_error(failure, _locate_step(data))) for failure in failures]
        self.end_keyword(data, outcome)

    def end_keyword(self, data: running.Keyword, outcome: result.Keyword) -> None:
        """Fail a suite's setup or teardown that has a problem."""
        if isinstance(data.parent, running.TestSuite) and not BuiltIn().dry_run_active:
            problems = [*self._pop_unread(), *map(localize_error, self._context.omissions.pop())]
            if problems and outcome.passed:
                outcome.status = "FAIL"
                outcome.message = "\n\n".join(str(ErrorDetails(problem).message) for problem in problems)

    def pop_problems(self, test: result.TestCase) -> list[Exception]:
        """Return the reasons why an ended test must not pass, most severe first."""
        finders, self._context.background_failures = self._context.background_failures, []
        problems = self._pop_unread()
        for find_failure in finders if test.passed else ():
            try:
                if failure := find_failure():
                    problems.append(self._make_error(failure, "in the background"))
            except InconclusiveError as error:
                self._context.omissions.add(error)
        omissions = self._context.omissions.pop()
        return problems if test.failed else [*problems, *map(localize_error, omissions)]

    def _pop_unread(self) -> list[Exception]:
        unread, self._unread = self._unread, []
        return [error for _, error in unread]

    def _make_error(self, failure: OperationResult, place: str) -> Exception:
        error: Exception = make_operation_error(
            f"'{failure.operation}' failed ({place}), and no step read that result; "
            f"add 'The Operation Should Succeed' or 'The Operation Should Fail':\n{failure.message}",
            failure,
        )
        if self._context.has_lab:
            error = reclassify_if_lab_failed(error, self._context, time.monotonic() - failure.elapsed)
        return localize_error(error)


def _locate_step(data: running.Keyword) -> str:
    """Return the place of the suite's own step that is running, which may be a keyword around ``data``."""
    steps = (step for step, _, _ in running.EXECUTION_CONTEXTS.current.steps if isinstance(step, running.Keyword))
    step = next(steps, data)
    return format_location(step.source, step.lineno)


def _needs_reader(data: running.Keyword, call: KeywordCall) -> bool:
    robot = running.EXECUTION_CONTEXTS.current
    if robot.in_test_teardown and not robot.test.passed:  # the test may not have made what its teardown undoes
        return False
    return not (returns_result(call.method) and _is_assigned(data))


def _is_assigned(data: running.Keyword) -> bool:
    """Return whether a variable gets the value of the keyword that is ending."""
    for step, _, keyword in reversed(running.EXECUTION_CONTEXTS.current.steps):
        if step is not data and getattr(keyword, "name", "") not in RETURNING_RUNNERS:
            break
        if step.assign:
            return True
    return bool(data.assign)
