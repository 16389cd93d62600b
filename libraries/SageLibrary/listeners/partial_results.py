"""Saves the results after each test, so that a killed run still has a report and a verdict."""

from __future__ import annotations

import time
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn

from sage_results.recording.run import Run
from sage_results.recording.verdict import TEST_NOT_RUN_PATTERN
from sage_results.report import partial
from sage_results.report.page import REPORT_FILE_NAME
from SageLibrary.context import Context
from SageLibrary.listeners.recorder import RunRecorder

REPORT_BUDGET_SECONDS, REPORT_BUDGET_FRACTION = 1.0, 0.01
"""The CPU time for rewriting the report, which grows with each test: a fixed part, and a share of the run's time."""


class PartialResultsListener:
    """Keeps partial results on disk until the run ends. Register it after the listeners that change results."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, recorder: RunRecorder) -> None:
        self._recorder = recorder
        self._output_path: Path | None = None
        self._directory: Path | None = None
        self._report_seconds = 0.0

    def start_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        """Save before the setup, so that an earlier run's report is not mistaken for this run's."""
        self._save(data, result)

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        """Save the results, unless the test never ran: that would delay the teardown of a cancelled run."""
        if not TEST_NOT_RUN_PATTERN.match(result.message):
            self._save(data.parent, result.parent)

    def close(self) -> None:
        """Remove the partial results that the complete ones do not overwrite."""
        if self._output_path:
            partial.get_partial_path(self._output_path).unlink(missing_ok=True)
        if self._directory and not self._recorder.run:
            (self._directory / REPORT_FILE_NAME).unlink(missing_ok=True)

    def _save(self, plan: running.TestSuite, suite: result.TestSuite) -> None:
        if BuiltIn().dry_run_active:
            return
        while suite.parent is not None:
            plan, suite = plan.parent, suite.parent
        output_path = Path(BuiltIn().get_variable_value("${OUTPUT FILE}"))
        if output_path.is_file():  # not with --output NONE
            self._output_path = output_path
            partial.write_partial_output(suite, plan.test_count, output_path)
        started = suite.start_time.astimezone(UTC)
        elapsed = (datetime.now(UTC) - started).total_seconds()
        if self._report_seconds < REPORT_BUDGET_SECONDS + REPORT_BUDGET_FRACTION * elapsed:
            self._directory, cpu_before = Context.get_results_directory(), time.thread_time()
            run = self._recorder.run or Run(suite.name, started.isoformat(timespec="seconds"))
            partial.write_partial_report(replace(run, lasted=elapsed), plan.test_count, self._directory)
            self._report_seconds += time.thread_time() - cpu_before
