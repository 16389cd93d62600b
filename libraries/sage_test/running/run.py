"""Run Robot suites, print one line for each test, and write the results to a directory."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import click
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.running import TestSuite  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.labs.keep_lab import should_pause_on_failure
from sage_results.recording.accounting import (
    REST_OF_RUN_NAME,
    add_entry,
    describe_missing_rest,
)
from sage_results.report.finished_test import FinishedTest
from sage_results.report.merged import write_parallel_run_report
from sage_results.report.outputs import (
    OUTPUT_FILE_NAME,
    NoResultsError,
    is_output_complete,
    list_process_directories,
    merge_outputs,
    read_robot_output,
)
from sage_results.report.runs import FinishedRun, add_objections
from sage_results.report.sign_off import judge_runs, print_verdict
from sage_test.running.attempts import OLD_RESULTS_DIRECTORY_NAME, has_begun, save_output, set_aside_old_results
from sage_test.running.durations import find_recording_files, read_recorded_durations
from sage_test.running.parallel import run_parts
from sage_test.running.parts import Part, split_run
from sage_test.running.robot_options import make_table_options
from sage_test.running.robot_process import PROGRESS_CONSOLE_OPTIONS, USAGE_ERROR_EXIT_CODE, run_robot


def run_suites(directory: Path, options: Sequence[str], suites: Sequence[str], process_count: int = 1) -> int:
    """Run Robot suites, write their results to ``directory``, and return robot's exit status.

    The results of an earlier run in the directory are removed. Exits the program if robot leaves no complete results.
    """
    options = [*PROGRESS_CONSOLE_OPTIONS, *_make_suite_name_option(suites), *make_table_options(suites), *options]
    parts = _split(directory, [*options, *suites], process_count) if process_count > 1 else []
    with set_aside_old_results(directory):
        if len(parts) > 1:
            exit_status = run_parts(directory, options, suites, parts)
            _complete_parallel_results(directory, len(parts))
        else:
            is_interactive = should_pause_on_failure()
            exit_status = run_robot(["--outputdir", str(directory), *options, *suites], forward_stdin=is_interactive)
    exit_unless_complete(exit_status, directory)
    return exit_status


def _split(directory: Path, arguments: Sequence[str], process_count: int) -> list[Part]:
    with suppress(DataError):  # robot itself then reports it
        return split_run(arguments, process_count, read_recorded_durations(find_recording_files(directory)))
    return []


def _complete_parallel_results(directory: Path, part_count: int) -> None:
    """Write the output, the log and the page of the whole run."""
    process_directories = list_process_directories(directory)
    output_paths = [path / OUTPUT_FILE_NAME for path in process_directories]
    if results := merge_outputs(filter(is_output_complete, output_paths)):
        results.save(directory / OUTPUT_FILE_NAME)
    with suppress(NoResultsError):
        run = FinishedRun.read(directory / OUTPUT_FILE_NAME)  # which adds the parts that broke off
        results = run.results
        if len(process_directories) < part_count:
            add_entry(results.suite, REST_OF_RUN_NAME, describe_missing_rest("the tests that run alone did not begin"))
        add_objections(results, run.scope)
        save_output(results, directory)
        write_parallel_run_report(directory / OUTPUT_FILE_NAME, process_directories)


def _make_suite_name_option(suites: Sequence[str]) -> list[str]:
    """Return a ``--name`` option that gives the top-level suite the same name in every shard of a run.

    The shards' results can be merged only if their top-level suites have the same name. By default, Robot would derive
    that name from the suites in each shard. Returns an empty list if there is only one suite, or if ROBOT_OPTIONS
    already sets a name.
    """
    names = [TestSuite.name_from_source(Path(suite).absolute()) for suite in suites]
    name_option_match = re.search(r"(^|\s)(--name|-N)", os.environ.get("ROBOT_OPTIONS", ""))
    return ["--name", " & ".join(names)] if len(names) > 1 and not name_option_match else []


def exit_unless_complete(robot_exit_status: int, directory: Path) -> None:
    """Exit the program if robot refused to run, or broke off. A run that broke off gets the verdict of what it has."""
    output_path = directory / OUTPUT_FILE_NAME
    if is_output_complete(output_path):
        return
    if (earlier := directory / OLD_RESULTS_DIRECTORY_NAME).exists():
        click.echo(f"no test ran; the results of the last run are in {earlier}", err=True)
    # Robot has this status also when it cannot write its output.
    if robot_exit_status == USAGE_ERROR_EXIT_CODE and not has_begun(directory):
        sys.exit(2)
    with suppress(NoResultsError):
        print_verdict(judged := judge_runs([output_path]))
        sys.exit(judged.exit_status)
    click.echo(
        f"robot ended with status {robot_exit_status} and left no complete {OUTPUT_FILE_NAME}: there is no verdict",
        err=True,
    )
    sys.exit(4)


def find_output_file(directory: Path) -> Path:
    """Return the path of the output.xml in a run's directory. Raises click.UsageError if the file does not exist."""
    if not (directory / OUTPUT_FILE_NAME).is_file():
        raise click.UsageError(f"{directory} has no {OUTPUT_FILE_NAME}, so no run ended there")
    return directory / OUTPUT_FILE_NAME


def read_finished_tests(directory: Path) -> list[FinishedTest]:
    """Return the test results of the run in ``directory``. Raises click.UsageError if no run finished there."""
    return [
        FinishedTest.from_robot_test(test) for test in read_robot_output(find_output_file(directory)).suite.all_tests
    ]
