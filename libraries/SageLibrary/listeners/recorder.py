"""Collects the results and events of each test, and writes the report when the test run ends."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TypedDict

from robot import result
from typing_extensions import Unpack

from sage_harness.managers.identity import describe_managers, digest_managers
from sage_harness.observers.evidence import EventLogPaths
from sage_harness.observers.timeline import Timeline
from sage_results.recording.about import collect_run_metadata
from sage_results.recording.account import NO_SCOPE
from sage_results.recording.files import replace_text
from sage_results.recording.invocation import Invocation
from sage_results.recording.judgement import list_objections
from sage_results.recording.metadata import (
    LAB_METADATA_KEY,
    MANAGERS_DIGEST_METADATA_KEY,
    MANAGERS_METADATA_KEY,
    SHARD_METADATA_KEY,
    read_run_metadata,
)
from sage_results.recording.retries import RETRY_SKIP_SUFFIX
from sage_results.recording.row_result import RowResult
from sage_results.recording.run import RECORDINGS_FILE_NAME, RecordedTest, Run
from sage_results.recording.text import to_xml_characters
from sage_results.recording.verdict import Outcome, determine_test_outcome
from sage_results.report.baseline import get_run_directory
from sage_results.report.manager_output import remove_manager_output
from sage_results.report.merged import (
    add_attempt,
    add_robot_results,
    judge_run,
    merge_with_earlier_run,
    read_earlier_run,
    write_report_of_processes,
)
from sage_results.report.outputs import PARALLEL_RESULTS_NAME
from sage_results.report.page import REPORT_FILE_NAME, render_report, save_run_and_write_report


class OptionalTestFields(TypedDict, total=False):
    """Optional fields of a `RecordedTest`, such as its source file, line number and failed step."""

    source: str
    line: int
    step: str
    tags: tuple[str, ...]
    log: str
    not_checked: tuple[str, ...]
    lab_environment: dict[str, str]
    rows: tuple[RowResult, ...]
    rows_not_run: tuple[str, ...]
    invocation: Invocation
    steps_digest: str
    slowdown: float
    row: str
    repetition: int
    documentation: str


class RunRecorder:
    """Records one run. Not thread-safe, since Robot calls listeners from a single thread."""

    def __init__(self, timeline: Timeline) -> None:
        self._timeline = timeline
        self.run: Run | None = None
        self.earlier_run: Run | None = None
        """The run whose failed tests this one repeats by --rerunfailed."""
        self.scope = NO_SCOPE
        self._is_part = False
        self._root: result.TestSuite | None = None

    def begin_run(self, root: result.TestSuite, directory: Path, earlier_directory: Path | None) -> None:
        """Remove the last run's page and data from ``directory``, after reading the run that this one repeats."""
        self._root = root
        start_timestamp = root.start_time.astimezone(UTC).isoformat(timespec="seconds")
        self.run = self.run or Run(root.name, start_timestamp, about=collect_run_metadata())
        root.metadata.update(
            {MANAGERS_METADATA_KEY: describe_managers(), MANAGERS_DIGEST_METADATA_KEY: digest_managers()}
        )
        self._is_part = get_run_directory(directory) != directory or SHARD_METADATA_KEY in root.metadata
        self.earlier_run = read_earlier_run(earlier_directory, directory) if earlier_directory else None
        _remove_report(directory)
        if not self.earlier_run:
            remove_manager_output(directory)
        if _find_parallel_run(directory):  # pabot leaves the values of all variables here, and CI uploads them
            for path in directory.glob("*_argfile.txt"):
                path.unlink()

    def start_test(self, name: str, suite: str) -> None:
        """Start recording a test. ``suite`` is the full name of the test's suite.

        The first call also creates the record of the whole run, which is named after the top-level suite.
        """
        if self.run is None:
            start_timestamp = datetime.now(UTC).isoformat(timespec="seconds")
            self.run = Run(suite.partition(".")[0], start_timestamp, about=collect_run_metadata())
        self._timeline.start_test(name)

    @property
    def last_test_name(self) -> str:
        return self.run.tests[-1].full_name if self.run and self.run.tests else ""

    def set_lab_description(self, description: str) -> None:
        """Record the description of the lab that the following tests use."""
        if self.run:
            self.run.about[LAB_METADATA_KEY] = description

    def end_test(
        self,
        name: str,
        suite: str,
        status: str,
        message: str,
        event_logs: EventLogPaths | None,
        *,
        failed_setup_start_time: float | None = None,
        is_retry: bool = False,
        **optional_fields: Unpack[OptionalTestFields],
    ) -> RecordedTest:
        """Stop recording the current test, and return its record. The record is also added to ``self.run``.

        ``status`` is the Robot status, such as "PASS". ``event_logs`` holds the paths of the lab's event logs, or is
        None if the test used no lab. If a suite setup failed, pass the setup's monotonic start time as
        ``failed_setup_start_time``. The record then includes the application output from that setup.
        With ``is_retry``, the test is another attempt of the last one.

        Raises RuntimeError if no test was started.
        """
        if self.run is None:
            raise RuntimeError(f"'{name}' ended without a start; call start_test first")
        if status == "SKIP" and RETRY_SKIP_SUFFIX in message:
            status, message = "FAIL", message.replace(RETRY_SKIP_SUFFIX, "")
        start_time = self._timeline.test_start_time
        recording = self._timeline.get_recording(
            start_time, event_logs.journal if event_logs else None, event_logs.faults if event_logs else None
        )
        outputs = self._timeline.get_outputs_since(failed_setup_start_time or start_time) if status == "FAIL" else ()
        self._timeline.end_test()
        test = RecordedTest.from_recording(name, suite, determine_test_outcome(status, message), message, recording)
        test = replace(test, outputs=outputs, **optional_fields)
        if is_retry:
            latest = replace(test, outcome=Outcome.PASSED) if status == "PASS" else test
            self.run.tests[-1] = add_attempt(self.run.tests[-1], latest)
        else:
            self.run.tests.append(test)
        return test

    def list_objections(self, results: Sequence[result.TestCase]) -> dict[str, str]:
        """Return why this run must not pass although its tests did, by the name of the entry."""
        run = self._complete_run(results) if self.scope.requirements or self.scope.known_failures else None
        return list_objections(run.tests) if run else {}

    def write_interim_report(self, directory: Path, results: Sequence[result.TestCase]) -> None:
        """Write the page and data files of a run that has not ended. The history is not changed."""
        if run := self._complete_run(results):
            run.write(directory / RECORDINGS_FILE_NAME)
            run.tests = [replace(test, log="") for test in run.tests]  # there is no log.html yet
            replace_text(directory / REPORT_FILE_NAME, render_report(run, [], directory))
            _update_parallel_report(directory)

    def write_report(self, directory: Path, results: Sequence[result.TestCase] = ()) -> Path | None:
        """Write run.html and its data files into ``directory``, with Robot's ``results`` where the records differ.

        Return the path of run.html, or None if there was no test. If this run repeats the failed tests of an earlier
        one, the page shows both. A process of pabot also updates the page of the whole run.
        """
        if self.run:
            self.run.add_ray_detection_times(self._timeline.ray)
            self.run.measures = self._timeline.durations_by_name
        run = self._complete_run(results)
        if run is None or not run.tests:
            _remove_report(directory)
            return None
        path = save_run_and_write_report(run, directory)
        _update_parallel_report(directory)
        return path

    def _complete_run(self, results: Sequence[result.TestCase]) -> Run | None:
        if self.run is None:
            return None
        run = add_robot_results(replace(self.run, scope=self.scope), results)
        run.tests = [replace(test, message=to_xml_characters(test.message)) for test in run.tests]
        if self._root:  # the duration includes setups and teardowns, as on the console
            run.lasted = time.time() - self._root.start_time.timestamp()
            run.about = {**run.about, **read_run_metadata(self._root)}
        run = merge_with_earlier_run(run, self.earlier_run) if self.earlier_run else run
        return judge_run(run, is_part=self._is_part)


def _remove_report(directory: Path) -> None:
    (directory / REPORT_FILE_NAME).unlink(missing_ok=True)
    Run.remove(directory)


def _find_parallel_run(directory: Path) -> Path | None:
    """Return the output directory of the pabot run that this process belongs to. Argument files add a level."""
    return next((parent.parent for parent in directory.parents[:2] if parent.name == PARALLEL_RESULTS_NAME), None)


def _update_parallel_report(directory: Path) -> None:
    if run_directory := _find_parallel_run(directory):
        write_report_of_processes(run_directory)
