"""The metadata that the library adds to tests in Robot's output, where it survives reruns and merges."""

from __future__ import annotations

import os
from collections.abc import Iterable, Sequence
from functools import cache

from pydantic import TypeAdapter, ValidationError
from robot import result

from sage_results.recording.identity import Identity
from sage_results.recording.text import to_single_line
from sage_results.recording.verdict import AttemptResult

LAB_METADATA_KEY = "Lab"
MANAGERS_METADATA_KEY = "Managers"
NOT_CHECKED_METADATA_KEY = "Not Checked"
"""The key for the reasons why steps checked nothing, one per line."""
ROWS_NOT_RUN_METADATA_KEY = "Rows Not Run"
SHARD_METADATA_KEY, SELECTION_METADATA_KEY = "Shard", "Divided Tests"
"""The keys for a shard's number, and for a digest of the tests that all shards share."""
MANAGERS_DIGEST_METADATA_KEY = "Managers Digest"
BUILD_METADATA_KEY = "Build"
"""The key by which users name what they test."""
DRY_RUN_METADATA_KEY = "Dry Run"
FILE_METADATA_KEY, ROW_METADATA_KEY, REPETITION_METADATA_KEY = "Suite File", "Selected Rows", "Repetition"
RUN_METADATA_KEY = "Merged From"
ATTEMPTS_METADATA_KEY = "Attempts"
_INTERNAL_KEYS = {NOT_CHECKED_METADATA_KEY, SELECTION_METADATA_KEY, MANAGERS_DIGEST_METADATA_KEY}


def read_identity(test: result.TestCase) -> Identity:
    """Return a result's identity. Only the run itself knew the directory to which its files are relative."""
    source = test.metadata.get(FILE_METADATA_KEY) or (os.path.relpath(test.source) if test.source else "")
    return Identity.of(source, test.name, test.metadata.get(ROW_METADATA_KEY, ""), read_repetition(test))


def read_repetition(test: result.TestCase) -> int:
    text = test.metadata.get(REPETITION_METADATA_KEY, "")
    return int(text) if text.isdecimal() else 1


def read_run_metadata(root: result.TestSuite) -> dict[str, str]:
    """Return the top-level suite's metadata that is meant for people, such as that of ``--metadata Build:RC-1``."""
    return {key: value for key, value in root.metadata.items() if key not in _INTERNAL_KEYS}


def write_attempts(test: result.TestCase, attempts: Sequence[AttemptResult]) -> None:
    test.metadata[ATTEMPTS_METADATA_KEY] = protect_json(_get_adapter().dump_json(tuple(attempts)).decode())


def read_stored_attempts(test: result.TestCase) -> tuple[AttemptResult, ...]:
    """Return the attempts of a test that `sage-test` has rerun, oldest first."""
    try:
        return _get_adapter().validate_json(text) if (text := test.metadata.get(ATTEMPTS_METADATA_KEY)) else ()
    except ValidationError:  # the suite's own metadata
        return ()


def protect_json(text: str) -> str:
    """Escape "[address|text]" and URLs in JSON, which Robot's log would turn into links and images."""
    return text.replace("|", r"\u007c").replace("://", r":\/\/")


@cache
def _get_adapter() -> TypeAdapter[tuple[AttemptResult, ...]]:
    return TypeAdapter(tuple[AttemptResult, ...])


def read_not_checked(item: result.TestCase | result.TestSuite) -> tuple[str, ...]:
    """Return the distinct reasons why steps of a test, or of the suites around it, checked nothing."""
    inherited = () if item.parent is None else read_not_checked(item.parent)
    return tuple(dict.fromkeys([*inherited, *item.metadata.get(NOT_CHECKED_METADATA_KEY, "").splitlines()]))


def add_not_checked(test: result.TestCase, reason: str) -> None:
    """Record the reason why a step of a test checked nothing."""
    earlier = test.metadata.get(NOT_CHECKED_METADATA_KEY, "").splitlines()
    test.metadata[NOT_CHECKED_METADATA_KEY] = "\n".join([*earlier, to_single_line(reason)])


def describe_not_checked(names_and_reasons: Iterable[tuple[str, Iterable[str]]]) -> list[str]:
    """Return one line per reason, with the names of the tests that it applies to."""
    names_by_reason: dict[str, list[str]] = {}
    for name, reasons in names_and_reasons:
        for reason in reasons:
            names_by_reason.setdefault(reason, []).append(name)
    return [f"{reason} (in {'; '.join(names)})" for reason, names in names_by_reason.items()]


def add_row_not_run(test: result.TestCase, row: str, reason: str) -> None:
    """Record that a row of a table was not run. ``row`` has its place and cells."""
    earlier = test.metadata.get(ROWS_NOT_RUN_METADATA_KEY, "").splitlines()
    test.metadata[ROWS_NOT_RUN_METADATA_KEY] = "\n".join([*earlier, to_single_line(f"{row}: {reason}")])


def read_rows_not_run(test: result.TestCase) -> tuple[str, ...]:
    """Return a line for each row of a table that was not run, with the reason."""
    return tuple(test.metadata.get(ROWS_NOT_RUN_METADATA_KEY, "").splitlines())


def describe_not_run(name: str, skip_reason: str | None, rows: Sequence[str]) -> list[str]:
    """Return a line for each row of a test that was not run, or else for the test if it was skipped."""
    if rows or skip_reason is None:
        return [f"{name}: {row}" for row in rows]
    return [f"{name}: {to_single_line(skip_reason) or 'no reason was given'}"]


def format_row_count(count: int) -> str:
    """Return the text that follows a run's counts of tests, such as ", 2 rows not run"."""
    return f", {count} {'row' if count == 1 else 'rows'} not run" if count else ""
