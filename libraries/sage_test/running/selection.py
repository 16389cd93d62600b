"""Compares the tests that a run selects with those that it names, and with those that its suites have now."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import click
from robot import result
from robot.errors import DataError  # type: ignore[import-untyped]  # it has no type hints
from robot.model.namepatterns import NamePatterns  # type: ignore[import-untyped]  # it has no type hints
from robot.output import LOGGER  # type: ignore[import-untyped]  # it has no type hints

from sage_results.recording.identity import Identity, ListedTest
from sage_results.recording.metadata import SELECTION_METADATA_KEY, read_identity
from sage_results.report.outputs import OUTPUT_FILE_NAME, read_robot_output
from sage_test.running.robot_options import build_suite, make_table_options
from sage_test.running.rows import make_row_and_repeat_options


def check_test_names(names: Sequence[str], options: Sequence[str], suites: Sequence[str]) -> None:
    """Raise click.UsageError if one of several names matches no test. Robot objects only if none matches."""
    if len(names) < 2:  # noqa: PLR2004
        return
    with suppress(DataError), LOGGER.cache_only:  # the run itself reports these
        suite, _ = build_suite([*options, *make_row_and_repeat_options(names), *make_table_options(suites), *suites])
        for name in names:
            if not any(NamePatterns([name]).match(test.name, test.full_name) for test in suite.all_tests):
                raise click.UsageError(f"--test '{name}' matches no test; 'sage-test plan' lists them")


def is_spare_shard(directory: Path) -> bool:
    """Return whether a finished shard has got no test, because there are more shards than they need."""
    suite = read_robot_output(directory / OUTPUT_FILE_NAME).suite
    return not suite.has_tests and not suite.metadata.get(SELECTION_METADATA_KEY, "0,").startswith("0,")


def list_present_tests(output_paths: Sequence[Path]) -> tuple[ListedTest, ...]:
    """Return the tests that the suites of finished runs have now, as far as this machine has those suites."""
    roots = [read_robot_output(path).suite for path in output_paths]
    file_by_source = {test.source: read_identity(test).file for root in roots for test in root.all_tests}
    tests: list[ListedTest] = []
    for source in filter(Path.exists, dict.fromkeys(source for root in roots for source in list_sources(root))):
        with suppress(DataError), LOGGER.cache_only:  # the runs' own lists of tests still hold
            suite, _ = build_suite([*make_table_options([source]), str(source)])
            tests += [
                ListedTest(
                    Identity.of(file_by_source.get(test.source) or os.path.relpath(test.source), test.name),
                    tuple(test.tags),
                )
                for test in suite.all_tests
                if "{" not in test.name and not any(one.name == "DataDriver" for one in test.parent.resource.imports)
            ]
    return tuple(tests)


def list_sources(root: result.TestSuite) -> list[Path]:
    """Return the files and directories that a finished run was given."""
    return [root.source] if root.source else [source for suite in root.suites for source in list_sources(suite)]
