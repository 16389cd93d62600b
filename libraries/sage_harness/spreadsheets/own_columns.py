"""Tells a team's own columns from misspelt ones, and keeps their cells as notes."""

from __future__ import annotations

import difflib
import re
from collections.abc import Collection, Iterable

from sage_harness.spreadsheets.table_file import Table

MIN_SIMILARITY = 0.8
_NOTE_PATTERN = re.compile(r"note\b", re.IGNORECASE)


def check_own_column(table: Table, index: int, columns: Collection[str], suspicion: str = "") -> None:
    """Raise ValueError unless a column that nothing reads is clearly the team's own.

    ``suspicion`` says what its heading or cells look like, if they may be meant for us.
    """
    heading, place = table.headings[index], table.locate(table.heading_row, index)
    if not heading and any(cells[index] for cells in table.rows.values()):
        raise ValueError(f"{place}: this column has values but no heading; name it, for example 'notes'")
    similar = difflib.get_close_matches(heading.lower(), columns, n=1, cutoff=MIN_SIMILARITY)
    similar += [column for column in columns if sorted(column) == sorted(heading.lower())]
    if (similar or suspicion) and not _NOTE_PATTERN.match(heading):
        hint = f"did you mean '{similar[0]}'?" if similar else f"{suspicion}."
        raise ValueError(
            f"{place}: unknown column '{heading}'; {hint} Use one of {', '.join(columns)}; "
            f"if it is your own, call it 'note {heading}'"
        )


def describe_own_cells(table: Table, number: int, read_indexes: Iterable[int]) -> list[str]:
    """Return a text such as "Ticket: INC-7" for each filled cell of a row that is not read."""
    read, cells = set(read_indexes), table.rows[number]
    return [
        f"{name}: {cells[index]}" for index, name in enumerate(table.headings) if cells[index] and index not in read
    ]
