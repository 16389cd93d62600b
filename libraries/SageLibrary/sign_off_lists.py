"""Reads the tables of a sign-off: the one that maps requirements to tests and tags, and that of known failures."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from sage_cli.chinese_words import translate_name
from sage_cli.data import find_data_path
from sage_harness.spreadsheets.own_columns import check_own_column, describe_own_cells
from sage_harness.spreadsheets.table_file import CellRows, Table, find_headings, read_tables, require_rows
from sage_results.recording.known_failures import KnownFailure
from sage_results.recording.requirements import Requirement

REQUIREMENT_COLUMNS = ("requirement", "text", "test", "tag")
KNOWN_FAILURE_COLUMNS = ("test", "ticket", "message")
MIN_MESSAGE_BYTES = 12
_COLUMN_BY_OTHER_NAME = {
    **dict.fromkeys(("tests", "test name", "test case", "test cases"), "test"),
    **dict.fromkeys(("tags", "labels"), "tag"),
    "documentation": "text",
}
_TEST_HEADING_PATTERN = re.compile(r"\b(tests?|tags?)\b", re.IGNORECASE)


@dataclass(frozen=True)
class Entry:
    """A test's name or a tag, with the file and cell that have it."""

    column: str
    pattern: str
    place: str


def read_requirement_list(name: str) -> tuple[list[Requirement], list[Entry]]:
    """Read a file, or a list of resources/requirements by its name. Raises ValueError."""
    requirements: dict[str, Requirement] = {}
    entries: list[Entry] = []
    for table in require_rows(_read_list(name, "resources/requirements", "requirement")):
        indexes = _index_columns(table, REQUIREMENT_COLUMNS, ["requirement"])
        if not indexes.keys() & {"test", "tag"}:
            raise ValueError(f"{table.name}, row {table.heading_row}: there is no column 'test' or 'tag'; add one")
        for number, cells in table.rows.items():
            row = {column: cells[index] for column, index in indexes.items()}
            if not (key := row["requirement"]):
                raise ValueError(
                    f"{table.name}, row {number} names no requirement; repeat its name in each of its rows"
                )
            own = [
                Entry(column, line.strip(), table.locate(number, indexes[column]))
                for column in ("test", "tag")
                for line in row.get(column, "").splitlines()
                if line.strip()
            ]
            notes = "; ".join(describe_own_cells(table, number, indexes.values()))
            known = requirements.get(key, Requirement(key))
            requirements[key] = replace(
                known,
                text=known.text or f"{row.get('text', '')} {f'({notes})' if notes else ''}".strip(),
                tests=(*known.tests, *(entry.pattern for entry in own if entry.column == "test")),
                tags=(*known.tags, *(entry.pattern for entry in own if entry.column == "tag")),
            )
            entries += own
    return list(requirements.values()), entries


def read_known_failures(name: str) -> list[KnownFailure]:
    """Read a file, or a list of resources/known-failures by its name. It may have no rows. Raises ValueError."""
    known = []
    for table in _read_list(name, "resources/known-failures", "message"):
        indexes = _index_columns(table, KNOWN_FAILURE_COLUMNS, KNOWN_FAILURE_COLUMNS)
        for number, cells in table.rows.items():
            for column in KNOWN_FAILURE_COLUMNS:
                if not re.search(r"\w", cells[indexes[column]]):
                    raise ValueError(f"{table.locate(number, indexes[column])}: this row has no {column}; fill it in")
            test, ticket, words = (" ".join(cells[indexes[column]].split()) for column in KNOWN_FAILURE_COLUMNS)
            if len(words.encode()) < MIN_MESSAGE_BYTES:
                place = table.locate(number, indexes["message"])
                raise ValueError(f"{place}: '{words}' would excuse other failures too; copy more of the message")
            known.append(KnownFailure(test, ticket, words, f"{table.name}, row {number}"))
    return known


def _read_list(name: str, directory: str, key_column: str) -> list[Table]:
    def is_key(heading: str) -> bool:
        return _name_column(heading) == key_column

    def is_list(rows: CellRows) -> bool:
        columns = set(map(_name_column, find_headings(rows, is_key)[1]))
        return key_column in columns and not columns >= {"fault", "target"}

    return read_tables(Path(name) if Path(name).suffix else find_data_path(directory, name, ".csv"), is_key, is_list)


def _index_columns(table: Table, columns: Sequence[str], required: Sequence[str]) -> dict[str, int]:
    indexes: dict[str, int] = {}
    for index, heading in enumerate(table.headings):
        if (column := _name_column(heading)) not in columns:
            has_tests = "tag" in columns and _TEST_HEADING_PATTERN.search(heading)
            check_own_column(table, index, columns, "it may name tests" if has_tests else "")
        elif indexes.setdefault(column, index) != index:
            place, first = table.locate(table.heading_row, index), table.headings[indexes[column]]
            raise ValueError(f"{place}: '{heading}' and '{first}' are one column; remove one")
    if missing := [column for column in required if column not in indexes]:
        raise ValueError(f"{table.name}, row {table.heading_row or 1}: there is no column '{missing[0]}'; add it")
    return indexes


def _name_column(heading: str) -> str:
    name = translate_name(heading, "arguments", "columns").strip().lower()
    return _COLUMN_BY_OTHER_NAME.get(name, name)
