"""Compares a test's failures with a team's list of known ones."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from sage_results.recording.identity import ROW_SEPARATOR, Identity
from sage_results.recording.rows import get_row_cells, is_row_selected, remove_row_label, split_all_failures
from sage_results.recording.selection import normalise_name
from sage_results.recording.verdict import SUITE_MISTAKE_PATTERN, Outcome, classify_failure, compute_overall_verdict


@dataclass(frozen=True)
class KnownFailure:
    """A line of the list. ``test`` is a name, which may have its suite before it and a row's first words behind it."""

    test: str
    ticket: str
    words: str
    place: str = ""

    def find_row(self, identity: Identity, suite: str) -> str | None:
        """Return the row that this line names in a test, "" for the whole test, or None if it names another test."""
        names = {normalise_name(name) for name in (identity.name, f"{suite.rpartition('.')[2]}.{identity.name}")}
        parts = self.test.split(ROW_SEPARATOR)
        for count in range(len(parts), 0, -1):
            if normalise_name(ROW_SEPARATOR.join(parts[:count])) in names:
                return ROW_SEPARATOR.join(parts[count:])
        return None

    def covers(self, failure: str, row: str) -> bool:
        """Return whether one failure of the test has this line's words, and says something about the cluster."""
        if classify_failure(failure) is not Outcome.FAILED or SUITE_MISTAKE_PATTERN.match(failure):
            return False
        pattern = r"\s+".join(map(re.escape, self.words.split()))
        # Only Latin words end at a boundary, since Chinese has no spaces.
        has_words = re.search(rf"(?<![a-z0-9]){pattern}(?![a-z0-9])", remove_row_label(failure), re.IGNORECASE)
        return bool(has_words) and is_row_selected([get_row_cells(failure)], row)


def list_rows_by_line(known: Sequence[KnownFailure], identity: Identity, suite: str) -> dict[KnownFailure, str]:
    """Return the lines that name a test, each with its row."""
    return {line: row for line in known if (row := line.find_row(identity, suite)) is not None}


def excuse(message: str, rows_by_line: dict[KnownFailure, str]) -> tuple[Outcome, list[KnownFailure]]:
    """Return the outcome of a failed attempt without its known failures, and the lines that cover these."""
    used, remaining = [], []
    for failure in split_all_failures(message):
        lines = [line for line, row in rows_by_line.items() if line.covers(failure, row)]
        used += lines
        remaining += [] if lines else [classify_failure(failure)]
    if not used:
        return Outcome.FAILED, []
    return compute_overall_verdict(remaining) if remaining else Outcome.KNOWN, list(dict.fromkeys(used))
