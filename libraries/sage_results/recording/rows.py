"""Splits the message of a table-driven test into individual failures, and labels each with the row that failed."""

from __future__ import annotations

import re
from collections.abc import Sequence

TEARDOWN_FAILURE_HEADING = "\n\nAlso teardown failed:"
FURTHER_FAILURE_HEADING = "\n\nAlso failed:\n"
"""The heading of a failure that an automatic check adds to that of a step."""
EVIDENCE_PATH_PREFIX = "\n\nEvidence of every node:"
_LATER_FAILURE_PATTERN = re.compile(r"\n\nAlso (?:(?:parent suite |keyword )?teardown )?failed:\n?")
MULTIPLE_FAILURES_HEADING = "Several failures occurred:"
FAILURE_SEPARATOR_PATTERN = re.compile(r"\n\n\d+\) ")
ROW_LABEL_REGEX = r"(?:(?!: ).)+?\.robot:\d+(?: (?:(?!: ).)*)?: "
"""Matches the label in front of a table row's failure message.

The label consists of the row's file, line number and arguments. It ends at the first ": ".
"""
MAX_ROW_ARGUMENTS_LENGTH = 120


def split_failures(message: str) -> list[str]:
    """Split a Robot test message into its individual failures. Omit any teardown failures that Robot appended."""
    test_message = message.partition(TEARDOWN_FAILURE_HEADING)[0].strip()
    return [
        failure
        for failure in FAILURE_SEPARATOR_PATTERN.split(test_message)
        if not failure.endswith(MULTIPLE_FAILURES_HEADING)
    ]


def split_all_failures(message: str) -> list[str]:
    """Split a test's message into the failures of its rows, its teardowns and the automatic checks."""
    parts = _LATER_FAILURE_PATTERN.split(re.sub(f"{EVIDENCE_PATH_PREFIX}.*", "", message))
    return [failure for part in parts for failure in split_failures(part)]


def get_row_cells(failure: str) -> str:
    """Return the cells in the row's label before a failure, or an empty string if it has none."""
    label = re.match(ROW_LABEL_REGEX, failure)
    return re.split(r"\.robot:\d+ ?", label[0][:-2], maxsplit=1)[1] if label else ""


def remove_row_label(failure: str) -> str:
    return re.sub(f"^{ROW_LABEL_REGEX}", "", failure)


def is_row_selected(cells: Sequence[object], first_words: str) -> bool:
    """Return whether a row begins with these words. "raylet killed on worker-1" selects a fault and its target."""
    row, start = (
        [word for cell in texts for word in str(cell).lower().replace(",", " ").split() if word != "on"]
        for texts in (cells, [first_words])
    )
    return row[: len(start)] == start


def format_row_label(suite_path: str, line_number: int, arguments: Sequence[str]) -> str:
    """Format a label for a row of a test table, such as "robot/failure.robot:37 raylet killed, worker-2, 0 s"."""
    arguments_text = ", ".join(" ".join(argument.replace(": ", ":").split()) for argument in arguments)
    return f"{suite_path}:{line_number} {arguments_text[:MAX_ROW_ARGUMENTS_LENGTH]}".strip()


def add_row_labels(message: str, failed_rows: Sequence[tuple[str, str]]) -> str:
    """Prefix each failure in a test's message with the label of the table row that caused it.

    ``failed_rows`` holds a (label, failure message) pair for each failed row. If these failures do not exactly match
    those in ``message``, no labels are added.
    """
    row_failures = [(row_label, failure) for row_label, message in failed_rows for failure in split_failures(message)]
    test_message, teardown_heading, teardown_message = message.partition(TEARDOWN_FAILURE_HEADING)
    if test_message.strip() != _join_failures([failure for _, failure in row_failures]):
        return message
    return (
        _join_failures([f"{row_label}: {failure}" for row_label, failure in row_failures])
        + teardown_heading
        + teardown_message
    )


def _join_failures(failures: Sequence[str]) -> str:
    """Combine failure messages into one message, in the format that Robot uses."""
    if len(failures) == 1:
        return failures[0]
    return "\n\n".join(
        [MULTIPLE_FAILURES_HEADING, *(f"{number}) {failure}" for number, failure in enumerate(failures, start=1))]
    )
