"""Merges the results of reruns or parallel suites into a single HTML report."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path

from robot import result

from sage_results.recording.about import collect_run_metadata
from sage_results.recording.accounting import ENTRY_NAMES
from sage_results.recording.findings import APPLICATION_NAME_METADATA_KEY, CAVEAT_METADATA_KEYS
from sage_results.recording.metadata import MANAGERS_METADATA_KEY
from sage_results.recording.recording import Recording
from sage_results.recording.requirements import merge_requirements
from sage_results.recording.run import NewerRunError, RecordedTest, Run
from sage_results.recording.verdict import TEST_NOT_RUN_PATTERN, UNSUCCESSFUL_OUTCOMES, Outcome, compute_overall_verdict
from sage_results.report.outputs import PARALLEL_RESULTS_NAME, list_process_directories, read_robot_output
from sage_results.report.page import save_run_and_write_report, write_report_html
from sage_results.report.summary import FinishedTest

ROBOT_LOG_FILE_NAME = "log.html"


def write_parallel_run_report(merged_output_path: Path, suite_directories: Iterable[Path]) -> None:
    """Write one HTML report for suites that ran in parallel.

    ``merged_output_path`` is the merged output.xml, and the report is written next to it. ``suite_directories`` are the
    output directories of the individual suites.
    """
    runs = [_read_run(suite_directory, merged_output_path.parent) for suite_directory in sorted(suite_directories)]
    save_run_and_write_report(_merge_runs(merged_output_path, [(merged_output_path, runs)]), merged_output_path.parent)


def write_report_with_reruns(merged_output_path: Path, attempt_output_paths: Sequence[Path]) -> None:
    """Write one HTML report for a test run and its reruns.

    ``merged_output_path`` is the merged output.xml, and the report is written next to it. ``attempt_output_paths``
    lists the output.xml of each attempt, oldest first.

    The recorded events of a rerun are read from the directory of that rerun's output.xml. Those of the first attempt
    are read from the directory of ``merged_output_path``.
    """
    recording_directories = [
        merged_output_path.parent,
        *(attempt_output_path.parent for attempt_output_path in attempt_output_paths[1:]),
    ]
    output_paths_and_runs = [
        (attempt_output_path, [_read_run(directory, merged_output_path.parent)])
        for attempt_output_path, directory in zip(attempt_output_paths, recording_directories, strict=True)
    ]
    write_report_html(_merge_runs(merged_output_path, output_paths_and_runs), merged_output_path.parent)


def add_attempt(earlier: RecordedTest, latest: RecordedTest) -> RecordedTest:
    """Return a test with one more attempt, and with the outcome of all its attempts."""
    attempts = (*(earlier.attempts or (earlier,)), *(latest.attempts or (latest,)))
    ran = [one.outcome for one in attempts if not TEST_NOT_RUN_PATTERN.match(one.message)]
    outcome = compute_overall_verdict(ran) if ran else latest.outcome
    if latest.outcome in {Outcome.PASSED, Outcome.FLAKY}:
        outcome = Outcome.FLAKY if set(ran) & {*UNSUCCESSFUL_OUTCOMES} else Outcome.PASSED
    return replace(latest, outcome=outcome, attempts=attempts)


def add_robot_results(run: Run, results: Iterable[result.TestCase]) -> Run:
    """Return a run that agrees with Robot's results.

    The library does not record the tests of suites that do not import it, nor a failure after a test's end, such as
    that of a suite's teardown.
    """
    tests = list(run.tests)
    index_by_name = {test.full_name: index for index, test in enumerate(tests)}
    last_results = {}
    for test in results:
        if test.full_name in index_by_name:
            last_results[index_by_name[test.full_name]] = test
        else:
            tests.append(_build_placeholder_test(test))
    for index, test in last_results.items():
        if test.failed:
            outcome = compute_overall_verdict([tests[index].outcome, FinishedTest.from_robot_test(test).outcome])
            if outcome is not tests[index].outcome:
                tests[index] = replace(tests[index], outcome=outcome, message=test.message)
        elif test.skipped and tests[index].outcome is Outcome.PASSED:
            tests[index] = replace(tests[index], outcome=Outcome.SKIPPED, message=test.message)
    return replace(run, tests=tests)


def read_earlier_run(earlier_directory: Path, directory: Path) -> Run:
    """Return the run that --rerunfailed repeats, with paths relative to the rerun's ``directory``."""
    earlier = _read_run(earlier_directory, directory)
    if directory.resolve() == earlier_directory.resolve():  # the rerun's log replaces that of the first run
        earlier.tests = [replace(test, log="") for test in earlier.tests]
    return earlier


def merge_with_earlier_run(run: Run, earlier: Run) -> Run:
    """Return the whole run of which ``run`` is a rerun by --rerunfailed."""
    tests = {test.full_name: test for test in earlier.tests}
    for test in run.tests:
        tests[test.full_name] = add_attempt(tests[test.full_name], test) if test.full_name in tests else test
    requirements = merge_requirements([earlier.requirements, run.requirements])
    return replace(
        run,
        tests=list(tests.values()),
        time=earlier.time or run.time,
        lasted=earlier.seconds + run.seconds,
        requirements=requirements,
    )


def write_report_of_processes(directory: Path) -> None:
    """Write one HTML report of the pabot processes that have begun. The last one to end completes it."""
    with (directory / PARALLEL_RESULTS_NAME / ".report.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        runs = [_read_run(own, directory) for own in list_process_directories(directory)]
        if runs := [run for run in runs if run.tests]:
            tests = [test for run in runs for test in run.tests]
            first_time, seconds = min(run.time for run in runs), _compute_wall_clock_seconds(runs)
            requirements = merge_requirements(run.requirements for run in runs)
            write_report_html(
                replace(runs[0], tests=tests, time=first_time, lasted=seconds, requirements=requirements), directory
            )


def _merge_runs(merged_output_path: Path, output_paths_and_runs: Iterable[tuple[Path, list[Run]]]) -> Run:
    attempts_by_test: dict[str, list[RecordedTest]] = {}
    runs_to_merge: list[Run] = []
    for attempt_output_path, runs in output_paths_and_runs:
        runs_to_merge += runs
        recorded_test_by_name = {test.full_name: test for run in runs for test in run.tests}
        log_path = os.path.relpath(attempt_output_path.with_name(ROBOT_LOG_FILE_NAME), merged_output_path.parent)
        for test in read_robot_output(attempt_output_path).suite.all_tests:
            attempt = recorded_test_by_name.get(test.full_name) or _build_placeholder_test(test)
            attempts_by_test.setdefault(test.full_name, []).append(replace(attempt, log=f"{log_path}#{test.id}"))
    suite = read_robot_output(merged_output_path).suite
    tests = []
    for test in suite.all_tests:
        test_attempts = attempts_by_test.get(test.full_name) or [_build_placeholder_test(test)]
        tests.append(
            replace(
                test_attempts[-1],
                outcome=FinishedTest.from_robot_test(test).outcome,
                attempts=tuple(test_attempts) if len(test_attempts) > 1 else (),
            )
        )
    metadata_values_by_key = {
        key: dict.fromkeys(run.about[key] for run in runs_to_merge if key in run.about)
        for key in ("Lab", MANAGERS_METADATA_KEY, APPLICATION_NAME_METADATA_KEY, *CAVEAT_METADATA_KEYS)
    }
    durations_by_label: dict[str, list[float]] = {}
    for run in runs_to_merge:
        for label, durations in run.measures.items():
            durations_by_label.setdefault(label, []).extend(durations)
    return Run(
        suite.name,
        min((run.time for run in runs_to_merge if run.time), default=""),
        tests,
        measures=durations_by_label,
        about=collect_run_metadata()
        | {key: "; ".join(values) for key, values in metadata_values_by_key.items() if values},
        lasted=_compute_wall_clock_seconds(runs_to_merge),
        requirements=merge_requirements(run.requirements for run in runs_to_merge),
    )


def _compute_wall_clock_seconds(runs: Iterable[Run]) -> float | None:
    """Return the wall-clock seconds from the earliest start to the latest end of these runs.

    Return None if no run has a start time.
    """
    starts_and_durations = [(datetime.fromisoformat(run.time).timestamp(), run.seconds) for run in runs if run.time]
    return (
        max(start_time + seconds for start_time, seconds in starts_and_durations) - min(starts_and_durations)[0]
        if starts_and_durations
        else None
    )


def _read_run(directory: Path, results_directory: Path) -> Run:
    """Load the test run in ``directory``, or return an empty run if it is missing or damaged.

    Each test's ``home``, the directory with its other files, is made relative to ``results_directory``.
    """
    try:
        run = Run.read(directory)
    except NewerRunError:
        raise
    except ValueError:  # Robot's output still has each test's result
        return Run("", "")
    relative_directory = Path(os.path.relpath(directory, results_directory))
    return replace(run, tests=[replace(test, home=str(relative_directory / test.home)) for test in run.tests])


def _build_placeholder_test(test: result.TestCase) -> RecordedTest:
    """Create a report entry for a test that has no recorded events.

    A test has no events if its suite does not import SageLibrary, or if its process was killed.
    """
    finished = FinishedTest.from_robot_test(test)
    has_source = test.source and test.name not in ENTRY_NAMES
    return RecordedTest(
        *(test.name, finished.suite, finished.outcome, finished.message, Recording(0, finished.seconds), []),
        source=os.path.relpath(test.source) if has_source else "",
        line=test.lineno or 0,
        tags=finished.tags,
        rows=finished.rows,
        rows_not_run=finished.rows_not_run,
    )
