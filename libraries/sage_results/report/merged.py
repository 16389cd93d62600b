"""Merges the results of reruns or parallel suites into a single HTML report."""

from __future__ import annotations

import fcntl
import os
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from pathlib import Path

from robot import result

from sage_results.recording.about import collect_run_metadata
from sage_results.recording.account import NO_SCOPE, Account, Scope
from sage_results.recording.accounting import ENTRY_NAMES
from sage_results.recording.findings import APPLICATION_NAME_METADATA_KEY, CAVEAT_METADATA_KEYS
from sage_results.recording.judgement import judge
from sage_results.recording.metadata import (
    FILE_METADATA_KEY,
    LAB_METADATA_KEY,
    MANAGERS_METADATA_KEY,
    ROW_METADATA_KEY,
    SHARD_METADATA_KEY,
    read_repetition,
    read_run_metadata,
)
from sage_results.recording.recording import Recording
from sage_results.recording.run import NewerRunError, RecordedTest, Run
from sage_results.recording.verdict import Outcome, combine_attempts, compute_overall_verdict, determine_test_outcome
from sage_results.report.finished_test import FinishedTest
from sage_results.report.outputs import (
    JOINED_SUITE_NAME,
    PARALLEL_RESULTS_NAME,
    list_process_directories,
    read_robot_output,
)
from sage_results.report.page import save_run_and_write_report, write_report_html

ROBOT_LOG_FILE_NAME = "log.html"


def judge_run(run: Run, *, is_part: bool = False) -> Run:
    """Return a run with the outcomes and answers that its page shows."""
    judgement = judge(Account(run.suite, run.tests, run.scope, is_part))
    return replace(run, tests=judgement.tests, answers=judgement.answers)


def write_parallel_run_report(merged_output_path: Path, directories: Iterable[Path], lists: Scope = NO_SCOPE) -> None:
    """Write one HTML report beside the merged output of the runs in ``directories``, which are in its order."""
    runs = [_read_run(directory, merged_output_path.parent) for directory in directories]
    run = _merge_runs(merged_output_path, [(merged_output_path, runs)], lists)
    save_run_and_write_report(run, merged_output_path.parent)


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
    return replace(latest, outcome=combine_attempts(attempts), attempts=attempts)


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
            tests[index] = _add_later_failure(tests[index], FinishedTest.from_robot_test(test))
        elif test.skipped and tests[index].outcome is Outcome.PASSED:
            tests[index] = replace(tests[index], outcome=Outcome.SKIPPED, message=test.message)
    return replace(run, tests=tests)


def _add_later_failure(test: RecordedTest, finished: FinishedTest) -> RecordedTest:
    """Return a test whose last attempt has the final message of Robot's result, unless that is less severe."""
    if test.attempts:
        attempts = (*test.attempts[:-1], _add_later_failure(test.attempts[-1], finished))
        return replace(attempts[-1], outcome=combine_attempts(attempts), attempts=attempts)
    last = finished.attempts[-1]
    is_worst = compute_overall_verdict([test.outcome, last.outcome]) is last.outcome
    return replace(test, outcome=last.outcome, message=last.message) if is_worst else test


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
    return replace(
        run,
        tests=list(tests.values()),
        time=earlier.time or run.time,
        lasted=earlier.seconds + run.seconds,
        scope=Scope.join([earlier.scope, run.scope]),
    )


def write_report_of_processes(directory: Path) -> None:
    """Write one HTML report of the pabot processes that have begun. The last one to end completes it."""
    with (directory / PARALLEL_RESULTS_NAME / ".report.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        runs = [_read_run(own, directory) for own in list_process_directories(directory)]
        if runs := [run for run in runs if run.tests]:
            tests = [test for run in runs for test in run.tests]
            first_time, seconds = min(run.time for run in runs), _compute_wall_clock_seconds(runs)
            scope = Scope.join([run.scope for run in runs])
            run = replace(runs[0], tests=tests, time=first_time, lasted=seconds, scope=scope)
            write_report_html(judge_run(run), directory)


def _merge_runs(
    merged_output_path: Path, output_paths_and_runs: Sequence[tuple[Path, list[Run]]], lists: Scope = NO_SCOPE
) -> Run:
    """Return the run that a merged output shows. Each pair is one attempt, with the runs that recorded its tests."""
    runs_to_merge = [run for _, runs in output_paths_and_runs for run in runs]
    attempts_by_test: dict[tuple[str, str, int], list[RecordedTest]] = defaultdict(list)
    for output_path, runs in output_paths_and_runs:
        log_path = os.path.relpath(output_path.with_name(ROBOT_LOG_FILE_NAME), merged_output_path.parent)
        records: dict[tuple[str, bool], list[RecordedTest]] = defaultdict(list)
        for record in (test for run in runs for test in run.tests):
            records[_key_record(record.full_name, record.outcome)].append(record)
        for key, test in _key_tests(read_robot_output(output_path).suite).items():
            matches = records[_key_record(test.full_name, determine_test_outcome(test.status, test.message))]
            record = matches.pop(0) if matches else _build_placeholder_test(test)
            attempts_by_test[key].append(replace(record, log=f"{log_path}#{test.id}"))
    suite = read_robot_output(merged_output_path).suite
    scope = Scope.join([run.scope for run in runs_to_merge]).with_lists(lists)
    records_by_name = {}
    finished_tests = []
    for number, (key, test) in enumerate(_key_tests(suite).items()):
        attempts = attempts_by_test[key] or [_build_placeholder_test(test)]
        records_by_name[str(number)] = replace(attempts[-1], attempts=tuple(attempts) if len(attempts) > 1 else ())
        finished_tests.append(replace(FinishedTest.from_robot_test(test), name=str(number)))
    judgement = judge(Account(suite.name, finished_tests, scope, SHARD_METADATA_KEY in suite.metadata))
    tests = [_apply_judgement(records_by_name.get(test.name), test) for test in judgement.tests]
    metadata_values_by_key = {
        key: dict.fromkeys(run.about[key] for run in runs_to_merge if key in run.about)
        for key in (LAB_METADATA_KEY, MANAGERS_METADATA_KEY, APPLICATION_NAME_METADATA_KEY, *CAVEAT_METADATA_KEYS)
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
        about=read_run_metadata(suite)
        | collect_run_metadata()
        | {key: "; ".join(values) for key, values in metadata_values_by_key.items() if values},
        lasted=_compute_wall_clock_seconds(runs_to_merge),
        scope=scope,
        answers=judgement.answers,
    )


def _key_record(full_name: str, outcome: Outcome) -> tuple[str, bool]:
    """Return what a test and its record have in common. A merged run has no record of a skip that it has answered."""
    return full_name.replace(f"{JOINED_SUITE_NAME}.", ""), outcome is Outcome.SKIPPED


def _key_tests(suite: result.TestSuite) -> dict[tuple[str, str, int], result.TestCase]:
    """Return the tests by their suite, their name, and the number of earlier tests that have both."""
    tests, counts = {}, Counter[str]()
    for test in suite.all_tests:
        tests[test.parent.full_name, test.name, counts[test.full_name]] = test
        counts[test.full_name] += 1
    return tests


def _apply_judgement(record: RecordedTest | None, test: FinishedTest) -> RecordedTest:
    if record is None:
        return RecordedTest.make_entry(test.suite, test.identity.name, test.message)
    return replace(
        record,
        outcome=test.outcome,
        message=record.message if record.attempts else test.message,
        tickets=test.tickets,
        run=test.run,
        rows_not_run=test.rows_not_run,
        not_checked=test.not_checked,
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
        source=test.metadata.get(FILE_METADATA_KEY) or (os.path.relpath(test.source) if has_source else ""),
        line=test.lineno or 0,
        tags=finished.tags,
        rows=finished.rows,
        rows_not_run=finished.rows_not_run,
        row=test.metadata.get(ROW_METADATA_KEY, ""),
        repetition=read_repetition(test),
        documentation=test.doc,
    )
