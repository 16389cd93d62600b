"""Automatic checks that apply to every test.

A test must not leak resources on the nodes, and each operation's result must match the actual state of the nodes.
"""

from __future__ import annotations

import os
import re
import time
from typing import TYPE_CHECKING

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn
from robot.utils import ErrorDetails

from sage_harness.blame import reclassify_if_lab_failed
from sage_harness.steps.ray_size import needs_other_ray
from sage_lab import Lab
from sage_lab.faults import Origin
from sage_results.recording.row_messages import SETUP_FAILURE_PREFIX
from sage_results.recording.row_result import RowResult, write_rows
from sage_results.recording.rows import FURTHER_FAILURE_HEADING, add_row_labels, format_row_label
from sage_results.recording.verdict import (
    SKIPPED_FAILURE_PATTERN,
    SUITE_MISTAKE_PATTERN,
    TEST_NOT_RUN_PATTERN,
    DeadlineError,
    InconclusiveError,
    InfraError,
    Outcome,
    determine_test_outcome,
)
from SageLibrary.listeners.account import AccountListener
from SageLibrary.listeners.operations import OperationVerifier
from SageLibrary.tags import CHECK_TAG, INJECTS_FAULT_TAG, OPERATION_TAG

if TYPE_CHECKING:
    from sage_apps.session import ApplicationSession

ROBOT_TIMEOUT_MESSAGE_PATTERN = re.compile(
    r"(Setup failed:\s*)?"
    r"((Test|Keyword) timeout .* exceeded\.|Keyword '.*' failed after retrying for \d.*(\n.+)*)"
)
"""Matches a timeout of a test, a keyword or `Wait Until Keyword Succeeds`, unless another failure follows it."""
ERROR_AND_PREFIX_BY_ORIGIN = {
    Origin.TEST: (AssertionError, "the test left behind"),
    Origin.LAB: (InfraError, "a fault was healed, and the lab left behind"),
    Origin.UNKNOWN: (InconclusiveError, "it is unknown who left behind"),
}
"""Maps the origin of a leaked resource to the error type and message prefix to report, most severe first."""


class VerdictListener:
    """Fails a test if it leaks resources on the nodes, or if an operation's result contradicts the nodes' state.

    Register this listener and its ``account`` before the listeners that record or count results.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, session: ApplicationSession) -> None:
        self._context = context = session.context
        self.account = AccountListener(context)
        self._residue_check = context.residue
        self._operation_verifier = OperationVerifier(session)
        self._began_with_lab = False
        self._test_start_time = 0.0
        self._cleanup_count = 0
        self._setup_rows: list[RowResult] = []

    def start_suite(self, _: running.TestSuite, __: result.TestSuite) -> None:
        """Forget the rows of the previous suite's setup and teardown."""
        self._context.rows.pop_finished()
        self._setup_rows = []

    def start_library_keyword(self, _: running.Keyword, keyword: running.LibraryKeyword, __: result.Keyword) -> None:
        """Take a snapshot of the nodes before a cluster operation, unless the previous snapshot is still valid."""
        if needs_other_ray(self._context):  # the keyword first restarts the cluster
            self._operation_verifier.discard_snapshot()
        elif OPERATION_TAG in keyword.tags and self._context.has_lab:
            self._operation_verifier.record_state_before_operation()

    def end_library_keyword(self, _: running.Keyword, keyword: running.LibraryKeyword, __: result.Keyword) -> None:
        """If the keyword ran a cluster operation, check that its result matches the actual state of the nodes."""
        if not self._context.has_lab:
            return
        injects_fault = INJECTS_FAULT_TAG in keyword.tags
        self._operation_verifier.verify_after_keyword(
            injects_fault=injects_fault,
            may_change_nodes=injects_fault or not (OPERATION_TAG in keyword.tags or CHECK_TAG in keyword.tags),
        )

    def start_test(self, data: running.TestCase, _: result.TestCase) -> None:
        """Record the state of the nodes before the test."""
        self._context.last_result = None  # an earlier test's result proves nothing in this test
        self._setup_rows += self._context.rows.pop_finished()
        self._began_with_lab = self._context.has_lab
        if self._began_with_lab:
            self._residue_check.take_initial_snapshot(self._context.lab, data.parent.full_name)
        self._test_start_time = time.monotonic()
        if self._cleanup_count != self._context.cleanups.executed_count:  # a cleanup may have restarted nodes
            self._cleanup_count = self._context.cleanups.executed_count
            self._operation_verifier.discard_snapshot()

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        """Fail the test if it leaked resources, an operation reported a wrong result, or `AccountListener` objects.

        Also tag the test if it was inconclusive or had an infrastructure error.
        """
        if BuiltIn().dry_run_active:
            return
        _restore_failure_unless_known_bug(result)
        # After Ctrl-C, the remaining tests have not touched the nodes, and a check for each would delay the end.
        has_lab = self._began_with_lab and self._context.has_lab and not TEST_NOT_RUN_PATTERN.match(result.message)
        try:
            rows = self._context.rows.pop_finished()
            write_rows(result, self._setup_rows[-1:] if result.message.startswith(SETUP_FAILURE_PREFIX) else rows)
            if data.template:
                _label_failed_rows(data, result)
            if has_lab:
                self._reclassify_timeout(result)
        finally:  # no error of ours may leave a fault on the nodes
            if has_lab:
                self._check_for_leaks(self._context.lab, result)
                if problems := self._operation_verifier.pop_problems():
                    _mark_test_failed(result, AssertionError("\n".join(problems)))
        for problem in self.account.pop_problems(result):
            _mark_test_failed(result, problem)
        outcome = determine_test_outcome(result.status, result.message)
        if outcome in {Outcome.INFRA, Outcome.INCONCLUSIVE}:
            result.tags.add(f"verdict-{outcome.value}")

    def _reclassify_timeout(self, result: result.TestCase) -> None:
        """Report a Robot timeout as an infrastructure error if the lab was removed or starved of CPU.

        `SageLibrary.run_keyword` reclassifies other errors in the same way. Robot's own timeouts never reach that
        method, and a suite's setup may fail just before the removal shows, so they are handled here.
        """
        is_timeout = ROBOT_TIMEOUT_MESSAGE_PATTERN.fullmatch(result.message)
        is_blamed = determine_test_outcome(result.status, result.message) is Outcome.FAILED
        if is_blamed and (is_timeout or result.message.startswith(SETUP_FAILURE_PREFIX)):
            error = (DeadlineError if is_timeout else AssertionError)(result.message)
            result.message = _format_robot_message(
                reclassify_if_lab_failed(error, self._context, self._test_start_time)
            )

    def _check_for_leaks(self, lab: Lab, result: result.TestCase) -> None:
        try:
            leaks = self._residue_check.heal_and_find_leaks(lab)
        except Exception as error:  # noqa: BLE001 - Robot would only log it, and the test would pass unchecked
            test_failure: AssertionError = InfraError(f"the nodes could not be inspected after the test: {error}")
        else:
            if not leaks:
                return
            error_type, prefix = next(
                ERROR_AND_PREFIX_BY_ORIGIN[origin]
                for origin in ERROR_AND_PREFIX_BY_ORIGIN
                if origin in {leak.origin for leak in leaks}
            )
            test_failure = error_type(f"{prefix}: {'; '.join(map(str, leaks))}")
        _mark_test_failed(result, test_failure)


def _restore_failure_unless_known_bug(result: result.TestCase) -> None:
    """Fail a test that ``robot:skip-on-failure`` has skipped, unless its failure says something about the cluster."""
    if result.skipped and (match := SKIPPED_FAILURE_PATTERN.fullmatch(result.message)):
        failure = match[1]
        if determine_test_outcome("FAIL", failure) is not Outcome.FAILED or SUITE_MISTAKE_PATTERN.match(failure):
            result.status, result.message = "FAIL", failure


def _label_failed_rows(test: running.TestCase, result: result.TestCase) -> None:
    """Prefix each failure message of a templated test with the location and cells of the row that failed."""
    labels_and_messages = []
    for row, row_result in zip(test.body, result.body, strict=False):
        if row_result.failed and row.source and row.source.suffix == ".robot":
            cells = [*map(str, row.args)] or [row.name] if isinstance(row, running.Keyword) else []
            labels_and_messages.append(
                (format_row_label(os.path.relpath(row.source), row.lineno, cells), row_result.message)
            )
    result.message = add_row_labels(result.message, labels_and_messages)


def _mark_test_failed(result: result.TestCase, problem: Exception) -> None:
    result.message = FURTHER_FAILURE_HEADING.join(
        [*([result.message] if result.failed else []), _format_robot_message(problem)]
    )
    result.status = "FAIL"


def _format_robot_message(error: Exception) -> str:
    """Return the failure message that Robot would show for this exception."""
    return str(ErrorDetails(error).message)
