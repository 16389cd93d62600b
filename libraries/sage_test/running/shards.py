"""Splits a run into shards of similar duration, so that several machines can share it. Merges the shards' results."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

import click
from robot.api import SuiteVisitor
from robot.running import TestSuite  # type: ignore[import-untyped]  # it has no type hints

from sage_results.recording.account import NO_SCOPE, Scope
from sage_results.recording.metadata import SELECTION_METADATA_KEY, SHARD_METADATA_KEY
from sage_results.report.merged import write_parallel_run_report
from sage_results.report.outputs import OUTPUT_FILE_NAME
from sage_results.report.runs import FinishedRun, add_objections, join_runs
from sage_test.running.attempts import save_output, set_aside_old_results
from sage_test.running.durations import estimate_duration
from sage_test.running.parts import divide_evenly
from sage_test.running.run import find_output_file

CONFIGURE_KWARG_BY_CLI_OPTION = {"include": "include_tags", "exclude": "exclude_tags", "test": "include_tests"}
"""Maps robot's test selection options to the arguments of `TestSuite.configure`."""


class ShardSelector(SuiteVisitor):  # type: ignore[misc]  # it has no type hints
    """A Robot pre-run modifier that removes all tests except those of one shard.

    Apply it after any modifiers that generate tests. Shards are balanced using the test durations bundled with the
    package. Local timings are not used, because every machine must split the tests in the same way.
    """

    def __init__(self, shard_number: str, shard_count: str, *filters: str) -> None:
        """Select shard ``shard_number`` of ``shard_count``.

        ``filters``, such as ``exclude=slow``, select the tests to divide among the shards.
        """
        self._shard_number, self._shard_count = int(shard_number), int(shard_count)
        self._filters: dict[str, list[str]] = {}
        for test_filter in filters:
            option, _, value = test_filter.partition("=")
            self._filters.setdefault(CONFIGURE_KWARG_BY_CLI_OPTION[option], []).append(value)

    def visit_suite(self, suite: TestSuite) -> None:
        suite.configure(**self._filters)
        tests = list(suite.all_tests)
        names = "\n".join(f"{test.parent.name}.{test.name}" for test in tests)
        suite.metadata[SELECTION_METADATA_KEY] = f"{len(tests)}, {hashlib.sha256(names.encode()).hexdigest()[:12]}"
        indexes = divide_evenly([estimate_duration({}, test).seconds for test in tests], self._shard_count)
        for test, index in zip(tests, indexes, strict=True):
            if index != self._shard_number - 1:
                test.parent.tests.remove(test)
        suite.remove_empty_suites()


def make_shard_options(shard_spec: str | None, filters: Mapping[str, Sequence[str]]) -> list[str]:
    """Return the robot options that run one shard of the tests that match ``filters``.

    ``shard_spec`` has a form such as "2/3". If it is empty or None, no options are returned. Raises click.UsageError if
    it is invalid.
    """
    if not shard_spec:
        return []
    shard_arguments = map(str, parse_shard(shard_spec))
    filter_arguments = [f"{option}={value}" for option, values in filters.items() for value in values]
    modifier = ";".join([f"{__name__}.{ShardSelector.__name__}", *shard_arguments, *filter_arguments])
    return ["--prerunmodifier", modifier, "--metadata", f"{SHARD_METADATA_KEY}:{shard_spec}", "--runemptysuite"]


def parse_shard(text: str) -> tuple[int, int]:
    """Parse text such as "2/3" into (shard number, shard count). Raises click.UsageError if the text is invalid."""
    match = re.fullmatch(r"([1-9]\d*)/([1-9]\d*)", text)
    if not match or int(match[1]) > int(match[2]):
        raise click.UsageError(f"--shard is {text}, expected K/N, such as 2/3")
    return int(match[1]), int(match[2])


def merge_runs(run_directories: Sequence[Path], directory: Path, lists: Scope = NO_SCOPE) -> None:
    """Merge shards, or runs on several labs, into one output.xml, log, report and page in ``directory``.

    Raises click.UsageError if a run has no results or other managers, or if ``directory`` is one of the runs.
    """
    output_paths = [find_output_file(path) for path in run_directories]
    if directory.resolve() in {path.resolve() for path in run_directories}:  # its results would be deleted
        raise click.UsageError(f"{directory} is one of the shards; choose another --outputdir")
    with set_aside_old_results(directory):
        results, scope = join_runs([FinishedRun.read(path) for path in output_paths], lists, is_whole=True)
        add_objections(results, scope)
        directory.mkdir(parents=True, exist_ok=True)
        save_output(results, directory)
    write_parallel_run_report(directory / OUTPUT_FILE_NAME, run_directories, lists)
