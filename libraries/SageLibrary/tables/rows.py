"""Reads the rows of a fault table, and checks every cell before anything runs."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypeVar

from sage_apps.judge.promise import Promise
from sage_cli.chinese_words import translate_name
from sage_harness.spreadsheets.own_columns import describe_own_cells
from sage_harness.spreadsheets.table_file import Table, read_tables, require_rows
from sage_harness.vocabulary.choices import format_suggestion, normalise_name
from sage_harness.vocabulary.command import check_command
from sage_harness.vocabulary.faults import PSEUDO_FAULT_NAMES, Faults, group_options_by_fault
from sage_harness.vocabulary.moment import Moment
from sage_harness.vocabulary.shell_words import split_shell_words
from sage_harness.vocabulary.target import Target
from sage_harness.vocabulary.times import parse_timedelta
from sage_harness.vocabulary.workload import Workload
from SageLibrary.tables.columns import (
    COLUMNS_OF_ANY_ROW,
    EXPECTATIONS,
    find_option,
    index_columns,
    is_fault_heading,
    is_fault_table,
)
from SageLibrary.translation import readers

ValueT = TypeVar("ValueT")
_CLOCK_TIME_PATTERN = re.compile(r"\d+:\d\d:00")
"""Matches ``1:30`` as a spreadsheet program saves it, having taken it for hours and minutes."""
_LIST_SEPARATOR_PATTERN = re.compile("[,;\n\uff0c\uff1b\u3001]")


@dataclass(frozen=True)
class FaultRow:
    """A row as a test that calls one keyword. All texts are literal, without Robot's variables or escapes."""

    number: int
    name: str
    keyword: str
    arguments: list[str]
    named_arguments: dict[str, str]
    tags: list[str]
    notes: str
    """The row's notes, and the cells of the team's own columns."""
    sheet: str


def read_fault_table(path: Path, timeout_seconds: float) -> list[FaultRow]:
    """Return a table's rows, each with a name of its own. Raises ValueError with the first mistake of every row."""
    rows, problems = [], []
    require_rows(tables := read_tables(path, is_fault_heading, is_fault_table))
    for table in tables:
        indexes = index_columns(table)
        for number in table.rows:
            try:
                rows.append(_RowReader(table, indexes, number).read(timeout_seconds))
            except ValueError as error:
                problems.append(str(error))
    if problems:
        raise ValueError("\n".join(problems))
    counts = Counter(normalise_name(row.name) for row in rows)
    return [
        replace(row, name=f"{row.name} ({f'{row.sheet} row'.strip()} {row.number})")
        if counts[normalise_name(row.name)] > 1
        else row
        for row in rows
    ]


class _RowReader:
    def __init__(self, table: Table, indexes: dict[str, int], number: int) -> None:
        self._table, self._indexes, self._number = table, indexes, number
        self._cells = {column: text for column, index in indexes.items() if (text := table.rows[number][index])}

    def read(self, timeout_seconds: float) -> FaultRow:
        cells, expect = self._cells, self._read_expectation()
        faults, target = self._parse("fault", Faults.parse), self._parse("target", Target.parse)
        with self._blame("target"):
            faults.pair_with_targets(target)
        if (pseudo := set(faults.names) & set(PSEUDO_FAULT_NAMES)) and expect not in {"recovery", "work survives"}:
            with self._blame("fault"):
                raise ValueError(f"'{pseudo.pop()}' is no fault of a node; expect 'recovery' or 'work survives'")
        times = self._read_times(timeout_seconds)
        arguments = [str(faults), str(target), times.pop("lasting", "0 s")]
        if expect in {"recovery", "work survives"}:
            with self._blame("lasting"):
                faults.check_duration(parse_timedelta(arguments[-1]))
        if "reason" in cells:
            arguments.append(cells["reason"])
        if "workload" in cells:
            arguments.append(str(self._parse("workload", readers.or_chinese(Workload.parse, readers.parse_workload))))
            with self._blame("promises"):
                parse = readers.or_chinese(Promise.parse, readers.parse_promise)
                arguments += [str(parse(text)) for text in self._split("promises")]
        named = {"over" if (expect, name) == ("no repair", "repaired") else name: text for name, text in times.items()}
        if "during" in cells:
            self._parse("during", lambda text: check_command(split_shell_words(text)))
            named["during"] = cells["during"]
        if "when" in cells:
            named["when"] = str(self._parse("when", readers.or_chinese(Moment.parse, readers.parse_moment)))
        for column, text in cells.items():
            if option := find_option(column):
                with self._blame(column):
                    group_options_by_fault(faults.names, {option: text})
                named[option] = text
        name = " ".join(cells.get("name", f"{faults} on {target}").split())
        keyword = EXPECTATIONS[expect].keyword
        own_cells = describe_own_cells(self._table, self._number, self._indexes.values())
        notes = "\n".join(filter(None, [cells.get("notes", ""), *own_cells]))
        return FaultRow(self._number, name, keyword, arguments, named, self._split("tags"), notes, self._table.sheet)

    def _read_expectation(self) -> str:
        """Return the row's expectation. Raises ValueError unless the row fills the columns that belong to it."""
        text = self._cells.get("expect") or ("work survives" if "workload" in self._cells else "repair")
        name = normalise_name(translate_name(text, "expectations"))
        with self._blame("expect"):
            if name not in EXPECTATIONS:
                hint = format_suggestion(name, EXPECTATIONS)
                raise ValueError(f"unknown expectation '{text}'{hint} Write one of: {', '.join(EXPECTATIONS)}")
        required, optional = ("fault", "target", *EXPECTATIONS[name].required), EXPECTATIONS[name].optional
        for column in (*required, *self._cells):
            with self._blame(column):
                if column not in self._cells:
                    raise ValueError(f"this row has no {column}; fill it in")
                if column not in {*COLUMNS_OF_ANY_ROW, *required, *optional} and not find_option(column):
                    raise ValueError(f"a row that expects '{name}' does not check '{column}'; empty this cell")
        return name

    def _read_times(self, timeout_seconds: float) -> dict[str, str]:
        """Return the row's durations. Raises ValueError if the test would time out before a limit is reached."""
        columns = [column for column in ("lasting", "noticed", "repaired") if column in self._cells]
        seconds = {column: self._parse(column, parse_timedelta).total_seconds() for column in columns}
        total = max(seconds.get("lasting", 0), seconds.get("noticed", 0)) + seconds.get("repaired", 0)
        if total >= timeout_seconds:
            with self._blame(max(seconds, key=seconds.__getitem__)):
                raise ValueError(
                    f"this row may take {total:g} s, but its test times out after {timeout_seconds:g} s; "
                    "shorten it, or write it in a suite with a longer timeout"
                )
        return {column: f"{value:g} s" for column, value in seconds.items()}

    def _parse(self, column: str, parse: Callable[[str], ValueT]) -> ValueT:
        with self._blame(column):
            if _CLOCK_TIME_PATTERN.fullmatch(text := self._cells[column]):
                raise ValueError(f"'{text}' may be a time of day that the spreadsheet made; write a unit, as in 90 s")
            return parse(text)

    def _split(self, column: str) -> list[str]:
        return [part.strip() for part in _LIST_SEPARATOR_PATTERN.split(self._cells.get(column, "")) if part.strip()]

    @contextmanager
    def _blame(self, column: str) -> Iterator[None]:
        """Put this column's cell before the message of a ValueError."""
        try:
            yield
        except ValueError as error:
            is_present = column in self._indexes
            place = self._table.locate(self._number, self._indexes[column]) if is_present else ""
            raise ValueError(f"{place or f'{self._table.name}, row {self._number}'}: {error}") from error
