"""The columns of a fault table, and the keyword that each expectation stands for."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from difflib import get_close_matches

from sage_cli.chinese_words import translate_name, translate_units
from sage_harness.spreadsheets.own_columns import MIN_SIMILARITY, check_own_column
from sage_harness.spreadsheets.table_file import CellRows, Table, find_headings
from sage_harness.vocabulary.choices import normalise_name
from sage_harness.vocabulary.target import WORDS
from sage_lab.durations import read_seconds
from sage_lab.faults import catalogue


@dataclass(frozen=True)
class Expectation:
    """A keyword, with the columns that it needs besides the fault and its target, and those that it may have."""

    keyword: str
    required: tuple[str, ...] = ()
    optional: tuple[str, ...] = ()


EXPECTATIONS = {
    "repair": Expectation("Fault Should Be Repaired", (), ("noticed", "repaired")),
    "no repair": Expectation("Fault Should Need No Repair", (), ("noticed", "repaired")),
    "report": Expectation("Fault Should Be Reported", ("reason",), ("noticed",)),
    "no alarm": Expectation("Fault Should Raise No Alarm"),
    "recovery": Expectation("Cluster Should Recover From", (), ("repaired",)),
    "work survives": Expectation("Work Should Survive", ("workload",), ("promises",)),
}
COLUMNS_OF_ANY_ROW = ("name", "fault", "target", "lasting", "expect", "during", "when", "tags", "notes")
COLUMNS = (*COLUMNS_OF_ANY_ROW, "noticed", "repaired", "reason", "workload", "promises")
_COLUMN_BY_OTHER_NAME = {
    **dict.fromkeys(("test", "test case", "test cases", "test name"), "name"),
    **dict.fromkeys(("documentation", "note", "comment", "comments"), "notes"),
    **dict.fromkeys(("kind", "faults"), "fault"),
    **dict.fromkeys(("should", "promise"), "promises"),
    **dict.fromkeys(("expected", "expectation"), "expect"),
    "over": "repaired",
    "labels": "tags",
}
REQUIRED_COLUMNS = ("fault", "target")
_COLUMNS_OF_LISTS = {"message", "text"}
_TIME_HEADING_PATTERN = re.compile(
    r"repair|notic|detect|recover|time|limit|within|duration|\b(s|secs?|seconds|ms|min|sla|rto)\b", re.IGNORECASE
)
_UNIT_PATTERN = re.compile(r"\d ?[^\W\d]")
_OPTION_PREFIX = "option "
"""Sets an option apart from a column of the same name, as in ``option name``."""


def name_column(heading: str) -> str:
    """Return the column that a heading names in either language, also in DataDriver's forms such as ``${fault}``."""
    name = normalise_name(translate_name(heading.strip("*${}[] "), "arguments", "columns"))
    return _COLUMN_BY_OTHER_NAME.get(name, name)


def find_option(column: str) -> str:
    """Return the fault's option that a column holds, or an empty string."""
    names = {normalise_name(option.name): option.name for kind in catalogue() for option in kind.options}
    return "" if column in COLUMNS else names.get(column.removeprefix(_OPTION_PREFIX), "")


def is_fault_heading(heading: str) -> bool:
    return name_column(heading) == "fault"


def is_fault_table(rows: CellRows) -> bool:
    """Return whether rows are meant as a fault table, even with a misspelt heading or fault."""
    _, headings = find_headings(rows, lambda heading: name_column(heading) in REQUIRED_COLUMNS)
    columns = {name_column(heading) for heading in headings if normalise_name(heading) != "kind"}
    if columns >= set(REQUIRED_COLUMNS):
        return True
    if columns & _COLUMNS_OF_LISTS:
        return False
    faults = {kind.name for kind in catalogue()}
    fault_rows = [
        own for own in rows.values() if any(normalise_name(translate_name(cell, "faults")) in faults for cell in own)
    ]
    has_target = any(normalise_name(cell) in WORDS or cell.startswith("worker-") for own in fault_rows for cell in own)
    return has_target or bool(fault_rows and "target" in columns)


def index_columns(table: Table) -> dict[str, int]:
    """Return the position of each column that is read. Raises ValueError for a misspelt or missing one."""
    indexes: dict[str, int] = {}
    for index, heading in enumerate(table.headings):
        column, place = name_column(heading), table.locate(table.heading_row, index)
        if column not in COLUMNS and not find_option(column):
            options = [normalise_name(option.name) for kind in catalogue() for option in kind.options]
            names = [*COLUMNS, *get_close_matches(column, options, n=1, cutoff=MIN_SIMILARITY)]
            check_own_column(table, index, names, _describe_suspicion(table, index, options))
        elif indexes.setdefault(column, index) != index and column != "notes":
            raise ValueError(f"{place}: '{heading}' and '{table.headings[indexes[column]]}' are one column; remove one")
    for column in REQUIRED_COLUMNS:
        if column not in indexes:
            raise ValueError(f"{table.name}, row {table.heading_row}: there is no column '{column}'; add it")
    return indexes


def _describe_suspicion(table: Table, index: int, options: Sequence[str]) -> str:
    """Return what a column of times or numbers may be meant as, which nothing would check or apply."""
    heading, cells = table.headings[index], [own[index] for own in table.rows.values() if own[index]]
    if not cells or any(":" in cell or read_seconds(translate_units(cell.rstrip("% "))) is None for cell in cells):
        return ""
    if _TIME_HEADING_PATTERN.search(heading) or any(map(_UNIT_PATTERN.search, cells)):
        return "it seems to have times"
    letters = re.sub(r"\W", "", heading.lower())
    return next((f"it may be the option '{name}'" for name in options if letters.startswith(name)), "")
