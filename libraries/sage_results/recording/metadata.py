"""The metadata that the library adds to tests in Robot's output, where it survives reruns and merges."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from robot import result

from sage_results.recording.text import to_single_line

LAB_METADATA_KEY = "Lab"
MANAGERS_METADATA_KEY = "Managers"
NOT_CHECKED_METADATA_KEY = "Not Checked"
"""The key for the reasons why steps checked nothing, one per line."""
ROWS_NOT_RUN_METADATA_KEY = "Rows Not Run"
SHARD_METADATA_KEY = "Shard"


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
