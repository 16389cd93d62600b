"""Rerun failed tests and merge the results.

The output files of every attempt are kept. A test that passes on a rerun is marked as flaky.
"""

from __future__ import annotations

import os
import re
import shutil
import textwrap
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

import click
from robot.api import ExecutionResult, ResultVisitor
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.model import TestCase  # type: ignore[import-untyped]  # it has no type hints
from robot.rebot import rebot  # type: ignore[import-untyped]  # it has no type hints
from robot.result import Result  # type: ignore[import-untyped]  # it has no type hints
from robot.result.merger import Merger  # type: ignore[import-untyped]  # it has no type hints

from sage_results.recording.account import NO_SCOPE, Scope
from sage_results.recording.accounting import ENTRY_NAMES
from sage_results.recording.invocation import MASK
from sage_results.recording.metadata import read_identity, read_repetition, write_attempts
from sage_results.recording.row_result import RowResult, write_rows
from sage_results.recording.run import RECORDINGS_FILE_NAME, RUN_FILE_NAME, Run
from sage_results.recording.verdict import FLAKY_TAG, AttemptResult, Outcome, combine_attempts
from sage_results.report.finished_test import FinishedTest
from sage_results.report.manager_output import MANAGER_OUTPUT_DIRECTORY
from sage_results.report.merged import write_report_with_reruns
from sage_results.report.outputs import (
    OUTPUT_FILE_NAME,
    PARALLEL_RESULTS_NAME,
    is_output_complete,
    list_process_directories,
    read_robot_output,
)
from sage_results.report.page import REPORT_FILE_NAME as PAGE
from sage_results.report.partial import PARTIAL_SUFFIX
from sage_results.report.runs import FinishedRun, add_objections, check_same_managers
from sage_test.running.robot_options import make_table_options
from sage_test.running.robot_process import PROGRESS_CONSOLE_OPTIONS, USAGE_ERROR_EXIT_CODE, run_robot
from sage_test.running.rows import make_row_and_repeat_options

LOG_FILE_NAME, ROBOT_REPORT_FILE_NAME = "log.html", "report.html"
OLD_RESULTS_DIRECTORY_NAME = ".earlier"
RESULT_FILE_NAMES = (
    OUTPUT_FILE_NAME,
    OUTPUT_FILE_NAME + PARTIAL_SUFFIX,
    PAGE,
    RUN_FILE_NAME,
    RECORDINGS_FILE_NAME,
    LOG_FILE_NAME,
    ROBOT_REPORT_FILE_NAME,
    MANAGER_OUTPUT_DIRECTORY,
)
ATTEMPT_DIRECTORY_PATTERN = re.compile(r"attempt-(\d+)")


@dataclass(frozen=True)
class Attempt:
    """The result of one attempt to run a test.

    ``log`` is the attempt's log file, relative to the directory of the merged results.
    """

    number: int
    outcome: Outcome
    message: str
    log: str
    rows: tuple[RowResult, ...] = ()
    lab: str = ""

    def __str__(self) -> str:
        linking_verb = "" if self.outcome in {Outcome.PASSED, Outcome.FAILED} else "was "
        return f"attempt {self.number} {linking_verb}{self.outcome.value}"

    @property
    def detailed_description(self) -> str:
        """Return the attempt's number, outcome and log path, followed by its message.

        The message is indented so that it is not mistaken for the test's final message when results are parsed.
        """
        return f"{self} ({self.log}):\n{textwrap.indent(self.message or 'no message', '    ')}"


@contextmanager
def set_aside_old_results(directory: Path) -> Iterator[None]:
    """Move the result files of an earlier run into a subdirectory, and delete them once the block has left new ones.

    They are never moved back: after a run that could not begin, they would be taken for its results.
    """
    backup_directory = directory / OLD_RESULTS_DIRECTORY_NAME
    if old_result_paths := _find_result_paths(directory):
        _remove_path(backup_directory)
        backup_directory.mkdir()
        for path in old_result_paths:
            path.replace(backup_directory / path.name)
    yield
    if has_begun(directory):
        _remove_path(backup_directory)


def has_begun(directory: Path) -> bool:
    """Return whether Robot has got as far as running suites with this output directory."""
    return (directory / OUTPUT_FILE_NAME).exists() or bool(list_process_directories(directory))


def _find_result_paths(directory: Path) -> list[Path]:
    return [
        path
        for path in directory.glob("*")
        if path.name in RESULT_FILE_NAMES
        or ATTEMPT_DIRECTORY_PATTERN.fullmatch(path.name)
        or (path.name == PARALLEL_RESULTS_NAME and list_process_directories(directory))  # not of a refused run
    ]


def _remove_path(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def rerun_failed_tests(directory: Path, options: Sequence[str], suites: Sequence[str], max_reruns: int) -> None:
    """Rerun the failed tests of the run in ``directory`` until they pass, up to ``max_reruns`` times.

    The files of each attempt go into a subdirectory, starting with ``attempt-1``. The merged result is written to
    ``directory``. Tests that pass on a rerun are tagged ``flaky``. If a test fails several times, its most severe
    failure is reported.

    An attempt that breaks off ends the reruns, and changes no result. Raises click.UsageError if Robot refuses to run.
    """
    for _ in range(max_reruns):
        previous_suite_result = ExecutionResult(directory / OUTPUT_FILE_NAME).suite
        failed_tests = [
            test for test in previous_suite_result.all_tests if test.failed and test.name not in ENTRY_NAMES
        ]
        if not failed_tests:
            break
        row_copies = [str(identity) for identity in map(read_identity, failed_tests) if identity.row]
        attempt_directory = directory / f"attempt-{max(_find_attempt_directories(directory), default=1) + 1}"
        # Robot selects failed tests by full name, so keep the root suite's name.
        rerun_options = ["--rerunfailed", str(directory / OUTPUT_FILE_NAME), "--name", previous_suite_result.name]
        exit_status = run_robot(
            [
                "--outputdir",
                str(attempt_directory),
                *PROGRESS_CONSOLE_OPTIONS,
                *options,
                *make_row_and_repeat_options(row_copies, max(map(read_repetition, failed_tests))),
                *rerun_options,
                *make_table_options(suites),
                *suites,
            ]
        )
        if exit_status == USAGE_ERROR_EXIT_CODE and not has_begun(attempt_directory):
            raise click.UsageError("robot refused to rerun the tests; correct its error above")
        if not 0 <= exit_status < USAGE_ERROR_EXIT_CODE or not is_output_complete(attempt_directory / OUTPUT_FILE_NAME):
            break  # the status is negative if robot was killed
        earlier, latest = (FinishedRun.read(path / OUTPUT_FILE_NAME) for path in (directory, attempt_directory))
        try:
            check_same_managers([earlier, latest])
        except click.UsageError:
            shutil.rmtree(attempt_directory)  # a later rerun would merge it
            raise
        if not (directory / "attempt-1").exists():
            _archive_first_attempt(directory)
        output_paths = _find_attempt_outputs(directory)
        merge_output_files(output_paths, directory, earlier.scope)
        write_report_with_reruns(directory / OUTPUT_FILE_NAME, output_paths)


def read_earlier_options(directory: Path) -> list[str]:
    """Return robot's options for the variables and files of the run in ``directory``, without the masked ones.

    Raises click.UsageError if they cannot be read.
    """
    try:
        tests = Run.read(directory).tests if (directory / RUN_FILE_NAME).exists() else []
    except ValueError as error:
        raise click.UsageError(str(error)) from error
    options = tests[0].invocation.options if tests else ()
    return [word for option in options if not option[1].endswith(MASK) for word in option]


def merge_output_files(output_paths: Sequence[Path], directory: Path, scope: Scope = NO_SCOPE) -> None:
    """Merge the outputs of a run's attempts, oldest first, into one output.xml, log and report."""
    merged_result, *later_results = map(read_robot_output, output_paths)
    for later_result in later_results:
        try:
            Merger(merged_result).merge(later_result)
        except DataError as error:
            raise click.UsageError(f"these are not parts of one run: {error}") from error
    merged_result.visit(_AttemptSummarizer(_read_attempts(output_paths, directory)))
    add_objections(merged_result, scope)
    save_output(merged_result, directory)


def save_output(results: Result, directory: Path) -> None:
    """Write output.xml, and Robot's log and report."""
    results.save(directory / OUTPUT_FILE_NAME)
    rebot(directory / OUTPUT_FILE_NAME, outputdir=directory, output=None, stdout=None)


def _find_attempt_directories(directory: Path) -> dict[int, Path]:
    return {
        int(match[1]): path
        for path in directory.glob("*/")
        if (match := ATTEMPT_DIRECTORY_PATTERN.fullmatch(path.name))
    }


def _find_attempt_outputs(directory: Path) -> list[Path]:
    """Return the output.xml of each attempt that ended whole, oldest first. The list is empty until the first rerun."""
    paths = [path / OUTPUT_FILE_NAME for _, path in sorted(_find_attempt_directories(directory).items())]
    return list(filter(is_output_complete, paths))


def _archive_first_attempt(directory: Path) -> None:
    archive_directory = directory / "attempt-1"
    archive_directory.mkdir(exist_ok=True)
    for name in (LOG_FILE_NAME, ROBOT_REPORT_FILE_NAME, OUTPUT_FILE_NAME):
        if (directory / name).exists():
            (directory / name).replace(archive_directory / name)


def _read_attempts(output_paths: Sequence[Path], directory: Path) -> dict[str, list[Attempt]]:
    attempts_by_test: dict[str, list[Attempt]] = {}
    for number, output_path in enumerate(output_paths, start=1):
        log_path = os.path.relpath(output_path.with_name(LOG_FILE_NAME), directory)
        for test in read_robot_output(output_path).suite.all_tests:
            finished = FinishedTest.from_robot_test(test)
            attempt = Attempt(number, finished.outcome, finished.message.strip(), log_path, finished.rows, finished.lab)
            attempts_by_test.setdefault(test.full_name, []).append(attempt)
    return attempts_by_test


class _AttemptSummarizer(ResultVisitor):  # type: ignore[misc]  # it has no type hints
    """Rewrites the message of each rerun test. The new message lists the test's attempts and their outcomes.

    This plain-text message replaces the HTML message that Robot generates when it merges results.
    """

    def __init__(self, attempts_by_test: dict[str, list[Attempt]]) -> None:
        self._attempts_by_test = attempts_by_test

    def visit_test(self, test: TestCase) -> None:
        attempts = self._attempts_by_test.get(test.full_name, [])
        if len(attempts) < 2:  # noqa: PLR2004
            return
        write_attempts(test, [AttemptResult(attempt.outcome, attempt.message, attempt.lab) for attempt in attempts])
        outcome = combine_attempts(attempts)
        test.tags.remove([f"verdict-{item.value}" for item in Outcome])
        if outcome in {Outcome.PASSED, Outcome.FLAKY}:
            test.status, shown = test.PASS, attempts[-1]
            test.tags.add([FLAKY_TAG] if outcome is Outcome.FLAKY else [])
        else:  # a final skip does not prove that the failure is gone
            shown = next(attempt for attempt in reversed(attempts) if attempt.outcome is outcome)
            test.status = test.SKIP if outcome in {Outcome.SKIPPED, Outcome.KNOWN} else test.FAIL
            test.tags.add([f"verdict-{outcome.value}"] if outcome in {Outcome.INFRA, Outcome.INCONCLUSIVE} else [])
        others = [attempt.detailed_description for attempt in attempts if attempt is not shown]
        test.message = "\n\n".join(filter(None, [shown.message, ", ".join(map(str, attempts)), *others]))
        write_rows(test, shown.rows)
