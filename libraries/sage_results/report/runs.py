"""Joins the results of shards and of runs on several labs, and refuses runs that tested different managers."""

from __future__ import annotations

import os
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import click
from robot.result import Result, TestSuite  # type: ignore[import-untyped]  # it has no type hints

from sage_results.recording.account import Account, Scope
from sage_results.recording.accounting import REST_OF_RUN_NAME, add_entry, describe_missing_rest
from sage_results.recording.judgement import judge, list_objections
from sage_results.recording.metadata import (
    BUILD_METADATA_KEY,
    MANAGERS_DIGEST_METADATA_KEY,
    MANAGERS_METADATA_KEY,
    RUN_METADATA_KEY,
    SELECTION_METADATA_KEY,
    SHARD_METADATA_KEY,
    read_identity,
)
from sage_results.recording.run import RUN_FILE_NAME, NewerRunError, Run
from sage_results.report.finished_test import FinishedTest
from sage_results.report.outputs import JOINED_SUITE_NAME, add_tests, list_process_directories, read_robot_output


@dataclass(frozen=True)
class FinishedRun:
    """Robot's output of a run, and the records that the library has saved beside it."""

    path: Path
    results: Result
    records: Sequence[Run]

    @classmethod
    def read(cls, output_path: Path) -> FinishedRun:
        """Raises click.UsageError if there are no results, or if a newer release wrote them."""
        results, directory = read_robot_output(output_path), output_path.parent
        records = _read_records([directory], results) or _read_records(list_process_directories(directory), results)
        return cls(output_path, results, records)

    @property
    def scope(self) -> Scope:
        return Scope.join([record.scope for record in self.records])

    @property
    def managers(self) -> str:
        recorded = (run.about.get(MANAGERS_METADATA_KEY, "") for run in self.records)
        return str(self.results.suite.metadata.get(MANAGERS_METADATA_KEY) or next(recorded, ""))


def _read_records(directories: Sequence[Path], results: Result) -> list[Run]:
    runs = []
    for directory in directories:
        try:
            runs.append(Run.read(directory))
        except NewerRunError as error:
            raise click.UsageError(str(error)) from error
        except ValueError:  # suites that do not import the library save no records
            continue
    return [run for run in runs if run.suite == results.suite.name]


def join_runs(runs: Sequence[FinishedRun], lists: Scope, *, is_whole: bool) -> tuple[Result, Scope]:
    """Return all tests of the runs in one result, and their scope with these lists. Raises click.UsageError.

    Unless they must be whole, the one run may be a shard. This uses up the results of ``runs``.
    """
    check_same_managers(runs)
    if len(builds := {run.results.suite.metadata.get(BUILD_METADATA_KEY) for run in runs} - {None}) > 1:
        raise click.UsageError(f"these runs tested the builds {', '.join(sorted(builds))}; name the runs of one build")
    scope = Scope.join([run.scope for run in runs]).with_lists(lists)
    for run in runs if scope.requirements and is_whole else ():
        if not run.records and MANAGERS_DIGEST_METADATA_KEY in run.results.suite.metadata:
            raise click.UsageError(
                f"{run.path} has no {RUN_FILE_NAME} beside it, which lists the tests that its run left out; "
                "keep the whole directory of results"
            )
    if not is_whole:
        return runs[0].results, scope
    missing = _describe_missing_shards([run.results.suite for run in runs])
    _label_tests(runs)
    results, *others = (run.results for run in runs)
    if len({run.results.suite.name for run in runs}) > 1:
        for own in (results, *others):
            own.suite = TestSuite(JOINED_SUITE_NAME, metadata=own.suite.metadata).config(suites=[own.suite])
    values: dict[str, dict[str, None]] = defaultdict(dict)
    for key, value in (item for own in (results, *others) for item in own.suite.metadata.items()):
        values[key][value] = None
    for other in others:
        add_tests(results.suite, other.suite)
        results.errors.add(other.errors)
    results.suite.metadata = {
        key: "; ".join(texts)
        for key, texts in values.items()
        if key not in {SHARD_METADATA_KEY, SELECTION_METADATA_KEY}
    }
    if missing:
        add_entry(results.suite, REST_OF_RUN_NAME, describe_missing_rest(missing))
    return results, scope


def make_account(results: Result, scope: Scope) -> Account[FinishedTest]:
    tests = [FinishedTest.from_robot_test(test) for test in results.suite.all_tests]
    return Account(results.suite.name, tests, scope, SHARD_METADATA_KEY in results.suite.metadata)


def add_objections(results: Result, scope: Scope) -> None:
    """Let Robot's own report of merged results show the failures that only the judgement finds."""
    if scope.derived_entry_names:
        for suite in (results.suite, *results.suite.suites):
            suite.tests = [test for test in suite.tests if test.name not in scope.derived_entry_names]
        for name, message in list_objections(judge(make_account(results, scope)).tests).items():
            add_entry(results.suite, name, message)


def check_same_managers(runs: Sequence[FinishedRun]) -> None:
    """Raise click.UsageError unless all runs tested the same code. Results of 0.7.0 have only its description."""
    known = [run for run in runs if run.managers]
    digests = [run.results.suite.metadata.get(MANAGERS_DIGEST_METADATA_KEY) for run in known]
    if len(set(digests if all(digests) else (run.managers for run in known))) > 1:
        lines = [
            f"  {run.path}: {run.managers}, content {digest or 'unknown'}"
            for run, digest in zip(known, digests, strict=True)
        ]
        raise click.UsageError("\n".join(["these runs tested different managers; run them on one build:", *lines]))


def _label_tests(runs: Sequence[FinishedRun]) -> None:
    """Name the run of each test, if several runs have the same test."""
    counts = Counter(one for run in runs for one in set(map(read_identity, run.results.suite.all_tests)))
    if len({run.results.suite.metadata.get(SHARD_METADATA_KEY, "") for run in runs} - {""}) == len(runs):
        return  # the repetitions of one run may lie in several shards
    if max(counts.values(), default=0) < 2:  # noqa: PLR2004
        return
    paths = [run.path.absolute() for run in runs]
    paths = [path.parent for path in paths] if len({path.parent for path in paths}) == len(paths) else paths
    common = os.path.commonpath([path.parent for path in paths])
    for run, path in zip(runs, paths, strict=True):
        for test in run.results.suite.all_tests:
            labels = (os.path.relpath(path, common), test.metadata.get(RUN_METADATA_KEY))
            test.metadata[RUN_METADATA_KEY] = "/".join(filter(None, labels))


def _describe_missing_shards(roots: Sequence[TestSuite]) -> str:
    numbers_by_division: dict[tuple[str, int], set[int]] = defaultdict(set)
    for root in roots:
        number, _, count = root.metadata.get(SHARD_METADATA_KEY, "").partition("/")
        if number.isdecimal() and count.isdecimal():
            numbers_by_division[root.metadata.get(SELECTION_METADATA_KEY, ""), int(count)].add(int(number))
    missing = [
        f"{number}/{count}"
        for (_, count), numbers in numbers_by_division.items()
        for number in range(1, count + 1)
        if number not in numbers
    ]
    if missing and len({selection for selection, _ in numbers_by_division}) > 1:
        return "these shards divided different tests; run all shards with the same suites and selection"
    return f"the results of shard {', '.join(missing)} are missing; merge all shards" if missing else ""
