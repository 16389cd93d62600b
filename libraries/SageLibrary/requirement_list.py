"""Reads a table that maps requirements to tests and tags."""

from __future__ import annotations

from dataclasses import dataclass, replace
from pathlib import Path

from sage_cli.chinese_words import translate_name
from sage_cli.data import find_data_path
from sage_harness.spreadsheets.table_file import read_table
from sage_results.recording.requirements import Requirement

COLUMNS = ("requirement", "text", "test", "tag")
_COLUMN_BY_OTHER_NAME = {"tests": "test", "test name": "test", "tags": "tag", "labels": "tag", "documentation": "text"}


@dataclass(frozen=True)
class Entry:
    """A test's name or a tag, with the file and cell that have it."""

    column: str
    pattern: str
    place: str


def read_requirement_list(name: str) -> tuple[list[Requirement], list[Entry]]:
    """Read a file, or a list of resources/requirements by its name. Raises ValueError."""
    path = Path(name) if Path(name).suffix else find_data_path("resources/requirements", name, ".csv")
    table = read_table(path, lambda heading: _name_column(heading) == "requirement")
    columns = [*map(_name_column, table.headings)]
    for index, column in enumerate(columns):
        is_used = column or any(cells[index] for cells in table.rows.values())
        if is_used and (column not in COLUMNS or columns.index(column) != index):
            raise ValueError(
                f"{table.locate(table.heading_row, index)}: unknown column '{table.headings[index]}'; "
                f"use each of these once: {', '.join(COLUMNS)}"
            )
    requirements: dict[str, Requirement] = {}
    entries: list[Entry] = []
    for number, cells in table.rows.items():
        row = dict(zip(columns, cells, strict=True))
        if not (key := row.get("requirement")):
            raise ValueError(f"{path}, row {number} names no requirement; repeat its name in each of its rows")
        own = [
            Entry(column, line.strip(), table.locate(number, columns.index(column)))
            for column in ("test", "tag")
            for line in row.get(column, "").splitlines()
            if line.strip()
        ]
        known = requirements.get(key, Requirement(key))
        requirements[key] = replace(
            known,
            text=known.text or row.get("text", ""),
            tests=(*known.tests, *(entry.pattern for entry in own if entry.column == "test")),
            tags=(*known.tags, *(entry.pattern for entry in own if entry.column == "tag")),
        )
        entries += own
    return list(requirements.values()), entries


def _name_column(heading: str) -> str:
    name = translate_name(heading, "arguments", "columns").strip().lower()
    return _COLUMN_BY_OTHER_NAME.get(name, name)
