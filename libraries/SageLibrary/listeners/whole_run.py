"""Follows a run to its very end: saves each result at once, and lets the report pass only if the run ended whole."""

from __future__ import annotations

import time
from pathlib import Path

from robot import result, running
from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn
from robot.output import LOGGER  # type: ignore[import-untyped]  # it has no type hints
from robot.output.listeners import ListenerFacade  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.context import Context
from sage_harness.invocation import find_rerun_output
from sage_results.recording.accounting import (
    REST_OF_RUN_NAME,
    ROBOT_ERRORS_NAME,
    add_entry,
    describe_missing_rest,
    describe_robot_errors,
)
from sage_results.recording.verdict import TEST_NOT_RUN_PATTERN
from sage_results.report import baseline
from sage_results.report.outputs import is_output_complete
from sage_results.report.partial import PartialOutput
from SageLibrary.listeners.recorder import RunRecorder

REPORT_BUDGET_SECONDS, REPORT_BUDGET_FRACTION = 1.0, 0.01
"""The CPU time for rewriting the report, which grows with each test: a fixed part, and a share of the run's time."""


class WholeRunListener:
    """Attaches a `RunFollower` to Robot, once.

    A library's own listener is not enough. It misses the suites that do not import the library and the errors of
    parsing, and it is closed before Robot has finished its output.
    """

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, recorder: RunRecorder) -> None:
        self._recorder = recorder
        self._is_attached = False

    def start_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        self._attach(data, result, None)

    def start_keyword(self, data: running.Keyword, result: result.Keyword) -> None:
        """Attach after `Import Library`, which comes too late for the suite's start."""
        if not self._is_attached and isinstance(data.parent, running.TestCase):
            self._attach(data.parent.parent, result.parent.parent, result.parent)

    def _attach(self, plan: running.TestSuite, suite: result.TestSuite, test: result.TestCase | None) -> None:
        if self._is_attached or BuiltIn().dry_run_active:
            return
        self._is_attached = True
        while plan.parent is not None:
            plan = plan.parent
        follower = RunFollower(self._recorder, plan, suite, test)
        LOGGER.register_logger(ListenerFacade.create(follower))  # this also replays the earlier errors
        follower.begin()


class RunFollower:
    """A listener for all suites of a run, from the open ``suite`` on. It is called after all other listeners."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(
        self, recorder: RunRecorder, plan: running.TestSuite, suite: result.TestSuite, test: result.TestCase | None
    ) -> None:
        self._recorder, self._plan = recorder, plan
        self._open_suites = [suite]
        while self._open_suites[0].parent is not None:
            self._open_suites.insert(0, self._open_suites[0].parent)
        self._root = self._open_suites[0]
        self._directory = Context.get_results_directory()
        self._is_own_rerun = baseline.get_run_directory(self._directory) != self._directory  # which merges its attempts
        self._output_path = _get_path_variable("${OUTPUT FILE}")
        self._partial = PartialOutput(self._output_path) if self._output_path else None
        self._running_test = test
        self._failing_test: result.TestCase | None = None
        self._finished_count = 0
        self._errors: list[str] = []
        self._logged_by_step: result.Message | None = None
        self._errors_test: running.TestCase | None = None
        self._report_seconds = 0.0
        self._has_ended_whole = self._has_objected = False

    def begin(self) -> None:
        """Replace an earlier run's files before the first setup, so that none is mistaken for this run's."""
        earlier_output = None if self._is_own_rerun else find_rerun_output()
        self._recorder.begin_run(self._root, self._directory, earlier_output.parent if earlier_output else None)
        for path in filter(None, map(_get_path_variable, ("${LOG FILE}", "${REPORT FILE}"))):
            path.unlink(missing_ok=True)
        self._catch_up(self._root)
        self._save()

    def start_suite(self, _: running.TestSuite, result: result.TestSuite) -> None:
        if self._partial:
            self._partial.start_suite(result)

    def start_test(self, _: running.TestCase, result: result.TestCase) -> None:
        self._running_test = result

    def end_keyword(self, _: running.Keyword, result: result.Keyword) -> None:
        """Save a failed step at once, because the run may not survive the test's teardown."""
        if result.failed and self._running_test and result.parent is self._running_test and not self._failing_test:
            self._failing_test = self._running_test.copy(status="FAIL", message=result.message)
            self._save()

    def end_test(self, _: running.TestCase, result: result.TestCase) -> None:
        self._running_test = self._failing_test = None
        self._add_test(result)
        self._plan_test_for_errors()
        self._plan_tests_for_objections()
        if not TEST_NOT_RUN_PATTERN.match(result.message):  # saving would delay the teardown of a cancelled run
            self._save()

    def end_suite(self, _: running.TestSuite, result: result.TestSuite) -> None:
        self._plan_test_for_errors()
        if self._partial:
            self._partial.end_suite(result)
        if result.has_teardown and result.teardown.failed:
            self._save()

    def log_message(self, message: result.Message) -> None:
        self._logged_by_step = message

    def message(self, message: result.Message) -> None:
        if message.level == "ERROR" and message is not self._logged_by_step:
            self._errors.append(message.message)

    def output_file(self, path: Path | None) -> None:
        """Write the report, if Robot's output is whole."""
        if path is None or is_output_complete(path):
            self._has_ended_whole = True
            if self._partial:
                self._partial.path.unlink(missing_ok=True)
            self._write_report()

    def close(self) -> None:
        """Write the results of a run that Robot has broken off."""
        if self._has_ended_whole:
            return
        if self._running_test and self._running_test.end_time:  # Robot broke as it wrote this result
            self._add_test(self._running_test)
            self._running_test = self._failing_test = None
        message = self._describe_interruption("broke off")
        if self._partial:
            self._partial.save(message, self._failing_test)
        self._write_report(message)

    def _catch_up(self, suite: result.TestSuite) -> None:
        """Add the results from before the library was imported."""
        if self._partial:
            self._partial.start_suite(suite)
        for child in suite.suites:
            self._catch_up(child)
        for test in suite.tests:
            if test is not self._running_test:
                self._add_test(test)
        if self._partial and not any(suite is one for one in self._open_suites):
            self._partial.end_suite(suite)

    def _add_test(self, test: result.TestCase) -> None:
        self._finished_count += 1
        if self._partial:
            self._partial.add_test(test)

    def _plan_test_for_errors(self) -> None:
        """Let the run end with a test that fails, so that Robot's own status, report and JUnit file show the errors."""
        if self._errors:
            self._errors_test = self._errors_test or self._plan.tests.create(ROBOT_ERRORS_NAME)
            self._errors_test.error = describe_robot_errors(self._errors)

    def _plan_tests_for_objections(self) -> None:
        """After the last test, let a run that has left a requirement open, or has a stale list, end with a failure."""
        if self._finished_count >= self._plan.test_count and not (self._is_own_rerun or self._has_objected):
            for name, message in self._recorder.list_objections(self._list_results("")).items():
                self._plan.tests.create(name).error, self._has_objected = message, True

    def _save(self) -> None:
        message = self._describe_interruption("was interrupted, or is still running")
        if self._partial:
            self._partial.save(message, self._failing_test)
        elapsed = time.time() - self._root.start_time.timestamp()
        if self._report_seconds < REPORT_BUDGET_SECONDS + REPORT_BUDGET_FRACTION * elapsed:
            cpu_before = time.thread_time()
            try:
                self._recorder.write_interim_report(self._directory, self._list_results(message))
            finally:
                self._report_seconds += time.thread_time() - cpu_before

    def _write_report(self, interruption_message: str = "") -> None:
        if report_path := self._recorder.write_report(self._directory, self._list_results(interruption_message)):
            logger.console(f"Run:     {report_path}")

    def _list_results(self, interruption_message: str) -> list[result.TestCase]:
        """Return Robot's results so far, and the entries for what the run lacks."""
        tests = [test for test in self._root.all_tests if test is not self._running_test]
        entries = result.TestSuite(self._root.name)
        if self._errors and not any(test.name == ROBOT_ERRORS_NAME for test in self._root.tests):
            add_entry(entries, ROBOT_ERRORS_NAME, describe_robot_errors(self._errors))
        if interruption_message:
            add_entry(entries, REST_OF_RUN_NAME, interruption_message)
        return [*tests, *filter(None, [self._failing_test]), *entries.tests]

    def _describe_interruption(self, state: str) -> str:
        return describe_missing_rest(
            f"the run {state}; these are the results of {self._finished_count} of its {self._plan.test_count} tests"
        )


def _get_path_variable(name: str) -> Path | None:
    value = BuiltIn().get_variable_value(name, "NONE")
    return None if value == "NONE" else Path(value)
