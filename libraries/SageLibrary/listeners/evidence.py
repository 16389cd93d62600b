"""Records each test for the run's report, and collects evidence for failed tests."""

from __future__ import annotations

import os
import shutil
import time
from datetime import UTC, datetime, timedelta
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import TYPE_CHECKING

from robot import result, running
from robot.api import logger
from robot.libraries.BuiltIn import BuiltIn

from sage_harness.invocation import describe_invocation
from sage_harness.observers.evidence import (
    EventLogPaths,
    collect,
    copy_config_and_supervisor_log,
    copy_event_logs,
)
from sage_harness.waiting import scale_seconds
from sage_lab import Lab
from sage_results.recording.findings import APPLICATION_NAME_METADATA_KEY
from sage_results.recording.invocation import Invocation
from sage_results.recording.metadata import (
    FILE_METADATA_KEY,
    LAB_METADATA_KEY,
    ROW_METADATA_KEY,
    read_not_checked,
    read_repetition,
    read_rows_not_run,
)
from sage_results.recording.row_messages import SETUP_FAILURE_PREFIX
from sage_results.recording.row_result import read_rows
from sage_results.recording.rows import EVIDENCE_PATH_PREFIX, format_row_label, split_failures
from sage_results.recording.run import RecordedTest
from sage_results.recording.verdict import TEST_NOT_RUN_PATTERN, UNSUCCESSFUL_OUTCOMES
from sage_results.report import baseline
from sage_results.report.failures import RAY_LOGS_FILE_NAME, get_evidence_path, write_evidence_page
from sage_results.report.lanes import render_timeline
from sage_results.report.moments import LogMessage, read_evidence_log_messages
from sage_results.report.page import REPORT_FILE_NAME as RUN_PAGE
from SageLibrary.listeners.definition import SuiteDefinition
from SageLibrary.listeners.failure_moment import FailureMomentListener
from SageLibrary.listeners.recorder import RunRecorder

if TYPE_CHECKING:
    from sage_harness.context import Context


class EvidenceListener:
    """Records every test for the report. If a test uses a lab, the lab's events are recorded too."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self, context: Context, recorder: RunRecorder, failure_moment: FailureMomentListener) -> None:
        self._failure_moment = failure_moment
        self._context = context
        self._recorder = recorder
        self._started_with_lab = False
        self._suite_start_times: dict[str, float] = {}
        self._last_test: running.TestCase | None = None
        self._is_retry = False
        self._steps_digest = ""
        self._definition: SuiteDefinition | None = None

    def start_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        """Record the suite's definition, and the time at which its setup starts."""
        self._definition = SuiteDefinition(data) if data.tests and not BuiltIn().dry_run_active else None
        self._suite_start_times[result.id] = time.monotonic()

    def start_test(self, data: running.TestCase, _: result.TestCase) -> None:
        """Start recording the test's events for the report."""
        self._started_with_lab = self._context.has_lab
        self._is_retry, self._last_test = data is self._last_test, data  # RetryFailed runs the same object again
        if not BuiltIn().dry_run_active:
            # A library that a step imports has missed the start of its suite.
            self._steps_digest = (self._definition or SuiteDefinition(data.parent)).digest_test(data)
            self._recorder.start_test(data.name, data.parent.full_name)

    def end_test(self, data: running.TestCase, result: result.TestCase) -> None:
        """Stop recording the test, and save diagnostic files if it failed.

        The path of these files is appended to the test's failure message.
        """
        if BuiltIn().dry_run_active:
            return
        results_directory = self._context.get_results_directory()
        # Evidence from an earlier run in the same directory would be mistaken for this run's.
        if not (result.passed and (self._is_retry or self._recorder.earlier_run)):  # it explains a flaky test
            shutil.rmtree(results_directory / get_evidence_path(result.full_name), ignore_errors=True)
        lab = self._context.lab if self._started_with_lab and self._context.has_lab else None
        event_log_paths = EventLogPaths.for_lab(lab.config_path, lab.directory) if lab else None
        recorded_test = self._record_test(
            data.name,
            result,
            event_log_paths,
            describe_invocation(data),
            "" if data.template else _describe_failed_step(data, result),
            self._steps_digest,
        )
        if not lab:
            return
        timeline_html = render_timeline(recorded_test.recording, f"States of the nodes in {data.name}")
        if timeline_html:
            logger.info(timeline_html, html=True)
        if (
            result.message.startswith(SETUP_FAILURE_PREFIX)
            and APPLICATION_NAME_METADATA_KEY in data.parent.metadata
            and self._context.failures
        ):
            return  # the first test has the evidence
        # Skip tests that never ran. Otherwise, Ctrl-C would wait while evidence is collected for each remaining test.
        if recorded_test.outcome in UNSUCCESSFUL_OUTCOMES and not TEST_NOT_RUN_PATTERN.match(result.message):
            self._context.failures.append(result.message)
            self._write_evidence_bundle(
                lab, results_directory / get_evidence_path(result.full_name), recorded_test, result
            )
        elif result.passed:
            with TemporaryDirectory() as directory:
                collect(lab, Path(directory), recorded_test.recording.begin, [RAY_LOGS_FILE_NAME])
                baseline.save_baseline(
                    results_directory,
                    result.full_name,
                    _collect_log_messages(lab, Path(directory), recorded_test.recording.begin),
                )

    def end_suite(self, data: running.TestSuite, result: result.TestSuite) -> None:
        """If the suite's setup failed, add the tests of its child suites to the report.

        Robot does not call library listeners for those tests, so they would otherwise be missing.
        """
        if BuiltIn().dry_run_active or not (result.has_setup and result.setup.failed):
            return
        results_directory = self._context.get_results_directory()
        planned_by_id = {test.id: test for test in data.all_tests}
        for test in (test for child_suite in result.suites for test in child_suite.all_tests):
            shutil.rmtree(results_directory / get_evidence_path(test.full_name), ignore_errors=True)
            self._recorder.start_test(test.name, test.parent.full_name)
            planned = planned_by_id.get(test.id)
            self._record_test(test.name, test, None, describe_invocation(planned) if planned else Invocation())

    def _record_test(
        self,
        name: str,
        test: result.TestCase,
        event_logs: EventLogPaths | None,
        invocation: Invocation,
        failed_step: str = "",
        steps_digest: str = "",
    ) -> RecordedTest:
        if description := self._context.lab_description:
            test.metadata[LAB_METADATA_KEY] = description
            self._recorder.set_lab_description(description)
        test.metadata[FILE_METADATA_KEY] = source = os.path.relpath(test.source) if test.source else "robot"
        log_file_name = Path(str(BuiltIn().get_variable_value("${LOG FILE}", "NONE"))).name
        return self._recorder.end_test(
            *(name, test.parent.full_name, test.status, test.message, event_logs),
            failed_setup_start_time=self._get_failed_setup_start_time(test),
            is_retry=self._is_retry and test.full_name == self._recorder.last_test_name,
            source=source,
            row=test.metadata.get(ROW_METADATA_KEY, ""),
            repetition=read_repetition(test),
            documentation=test.doc,
            line=test.lineno or 0,
            step=failed_step,
            steps_digest=steps_digest,
            slowdown=scale_seconds(1),
            tags=tuple(test.tags),
            rows=read_rows(test),
            rows_not_run=read_rows_not_run(test),
            invocation=invocation,
            not_checked=read_not_checked(test),
            lab_environment=self._context.lab_environment,
            log="" if log_file_name == "NONE" else f"{log_file_name}#{test.id}",
        )

    def _get_failed_setup_start_time(self, test: result.TestCase) -> float | None:
        """Find the test's nearest parent suite with a failed setup, and return its start time, or None."""
        suite = test.parent
        while suite is not None and not (suite.has_setup and suite.setup.failed):
            suite = suite.parent
        return None if suite is None else self._suite_start_times.get(suite.id)

    def _write_evidence_bundle(self, lab: Lab, directory: Path, test: RecordedTest, result: result.TestCase) -> None:
        start_time, results_directory = test.recording.begin, self._context.get_results_directory()
        self._failure_moment.save(directory, has_later_failures=len(split_failures(result.message)) > 1)
        copy_config_and_supervisor_log(lab, directory)
        messages = baseline.mark_new_messages(
            results_directory, result.full_name, _collect_log_messages(lab, directory, start_time)
        )
        run_report_path = baseline.get_run_directory(results_directory) / RUN_PAGE
        write_evidence_page(
            directory,
            result.full_name,
            messages,
            failed_test=test,
            test_start_time=_monotonic_to_datetime(start_time),
            report_path=run_report_path,
        )
        result.message += f"{EVIDENCE_PATH_PREFIX} {directory}"


def _describe_failed_step(test: running.TestCase, result: result.TestCase) -> str:
    """Describe the test's first failed top-level step, with its file and line."""
    for step, step_result in zip(test.body, result.body, strict=False):
        if step_result.failed and isinstance(step, running.Keyword) and step.source:
            return format_row_label(os.path.relpath(step.source), step.lineno, (step.name, *map(str, step.args)))
    return ""


def _collect_log_messages(lab: Lab, directory: Path, start_time: float) -> list[LogMessage]:
    """Read the collected node logs and the local event files, and return the messages since ``start_time``."""
    copy_event_logs(lab, directory)
    return read_evidence_log_messages(
        directory, _monotonic_to_datetime(start_time - 1), {node.cluster_address: node.name for node in lab.nodes}
    )


def _monotonic_to_datetime(monotonic_time: float) -> datetime:
    return datetime.now(UTC) - timedelta(seconds=time.monotonic() - monotonic_time)
