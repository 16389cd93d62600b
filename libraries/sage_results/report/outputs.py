"""Reads all results that a run has left, with an inconclusive entry for whatever it lacks."""

from __future__ import annotations

import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from xml.parsers import expat

import click
from robot.api import ExecutionResult
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.result import Result, TestSuite  # type: ignore[import-untyped]  # it has no type hints

from sage_results.recording.accounting import (
    ENTRY_NAMES,
    REST_OF_RUN_NAME,
    ROBOT_ERRORS_NAME,
    add_entry,
    demote_logged_errors,
    describe_missing_rest,
    describe_robot_errors,
    list_robot_errors,
)
from sage_results.recording.metadata import DRY_RUN_METADATA_KEY
from sage_results.report.partial import get_partial_path

OUTPUT_FILE_NAME, PARALLEL_RESULTS_NAME = "output.xml", "pabot_results"
JOINED_SUITE_NAME = "Sign-off"
"""The suite above those of runs whose top-level suites differ."""
PART_FILE_NAME = "tests.json"
"""The list of a process's tests. `sage-test run --processes` has the same directories as pabot."""


class NoResultsError(click.UsageError):
    """Raised when a run has left nothing that can be read."""


def is_output_complete(output_path: Path) -> bool:
    """Return whether Robot has written this output whole. A disk that was full for a while damages its middle."""
    try:
        with output_path.open("rb") as file:
            if output_path.suffix.lower() == ".json":
                json.load(file)
            else:
                expat.ParserCreate().ParseFile(file)
    except (OSError, ValueError, expat.ExpatError):
        return False
    return True


def read_robot_output(output_path: Path) -> Result:
    """Read Robot's output, or what a broken run has saved in its place. Raises NoResultsError."""
    try:
        results = _read_own_output(output_path)
    except NoResultsError:
        if not (results := _merge_processes(output_path.parent)):
            raise
    else:
        if not results.generated_by_robot:  # pabot's merge leaves out a process that broke
            _add_broken_processes(results, output_path.parent)
    if errors := list_robot_errors(results):
        add_entry(results.suite, ROBOT_ERRORS_NAME, describe_robot_errors(errors))
    return results


def list_process_directories(directory: Path) -> list[Path]:
    """Return the output directories of the processes of the parallel run in ``directory``, in their order."""
    patterns = ("**/*_stdout.out", f"*/{PART_FILE_NAME}")  # pabot or we create one of these as a process starts
    paths = (path for pattern in patterns for path in (directory / PARALLEL_RESULTS_NAME).glob(pattern))
    return sorted({path.parent for path in paths}, key=lambda path: [(len(part), part) for part in path.parts])


def _read_own_output(output_path: Path) -> Result:
    try:
        results = ExecutionResult(str(output_path))
    except DataError as error:
        with suppress(DataError):
            return ExecutionResult(str(get_partial_path(output_path)))
        raise NoResultsError(f"{output_path} is not a result of a run: {str(error).splitlines()[0]}") from error
    if DRY_RUN_METADATA_KEY in results.suite.metadata:
        raise NoResultsError(f"{output_path} is from a dry run, which tests nothing; run the suites")
    demote_logged_errors(results)
    return results


def merge_outputs(output_paths: Iterable[Path]) -> Result | None:
    """Return the results of processes that ran different tests of one run, or None if none can be read."""
    parts = []
    for output_path in output_paths:
        with suppress(NoResultsError):
            parts.append(_read_own_output(output_path))
    if not parts:
        return None
    results, *others = parts
    for other in others:
        add_tests(results.suite, other.suite)
        results.errors.add(other.errors)
    return results


def _merge_processes(directory: Path) -> Result | None:
    """Return the results of a parallel run that did not get as far as merging them."""
    if results := merge_outputs(path / OUTPUT_FILE_NAME for path in list_process_directories(directory)):
        add_entry(results.suite, REST_OF_RUN_NAME, describe_missing_rest("the parallel run ended before its merge"))
    return results


def _add_broken_processes(results: Result, directory: Path) -> None:
    if any(test.name == REST_OF_RUN_NAME for test in results.suite.tests):  # they were added and saved
        return
    broken = [path for path in list_process_directories(directory) if not is_output_complete(path / OUTPUT_FILE_NAME)]
    if broken:
        reason = f"a parallel process broke off; see its output in {', '.join(map(str, broken))}"
        add_entry(results.suite, REST_OF_RUN_NAME, describe_missing_rest(reason))
    for process_directory in broken:
        with suppress(NoResultsError):
            add_tests(results.suite, _read_own_output(process_directory / OUTPUT_FILE_NAME).suite)


def add_tests(suite: TestSuite, other: TestSuite) -> None:
    """Add the tests of ``other`` to the same place below ``suite``."""
    entry_names = {test.name for test in suite.tests} & ENTRY_NAMES
    suite.tests.extend([test for test in other.tests if test.name not in entry_names])
    suite.metadata = {**other.metadata, **suite.metadata}
    if suite.start_time and other.end_time:
        end_time = max(suite.end_time or other.end_time, other.end_time)
        suite.config(start_time=suite.start_time, end_time=end_time, elapsed_time=end_time - suite.start_time)
    for child in list(other.suites):
        if same := next((one for one in suite.suites if one.name == child.name), None):
            add_tests(same, child)
        else:
            suite.suites.append(child)
