"""The columns of a fault table, and the keyword that each expectation stands for."""

from __future__ import annotations

from dataclasses import dataclass

from sage_cli.chinese_words import translate_name
from sage_harness.spreadsheets.table_file import Table
from sage_harness.vocabulary.choices import format_suggestion, normalise_name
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


def index_columns(table: Table) -> dict[str, int]:
    """Return the position of each column. Raises ValueError for one that nothing would read, or that is missing."""
    indexes: dict[str, int] = {}
    for index, heading in enumerate(table.headings):
        column, place = name_column(heading), table.locate(table.heading_row, index)
        if not heading:
            if any(cells[index] for cells in table.rows.values()):
                raise ValueError(f"{place}: this column has values but no heading; name it, for example 'notes'")
        elif column not in COLUMNS and not find_option(column):
            raise ValueError(
                f"{place}: unknown column '{heading}'{format_suggestion(column, COLUMNS)} Remove it, or use one of "
                f"{', '.join(COLUMNS)}, or a fault's option"
            )
        elif indexes.setdefault(column, index) != index:
            raise ValueError(f"{place}: '{heading}' and '{table.headings[indexes[column]]}' are one column; remove one")
    for column in ("fault", "target"):
        if column not in indexes:
            raise ValueError(f"{table.path}, row {table.heading_row}: there is no column '{column}'; add it")
    return indexes
