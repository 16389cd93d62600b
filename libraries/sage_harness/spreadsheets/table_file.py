"""Reads tables as spreadsheet programs save them: as CSV or XLSX."""

from __future__ import annotations

import csv
import io
import json
import re
import unicodedata
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from sage_harness.spreadsheets.number_format import UnreadableCell

DELIMITERS = ",;\t"
TABLE_SUFFIXES = (".csv", ".xlsx")
MAX_TABLE_BYTES = 16 << 20
"""The rows of a table take about twenty times its size in memory."""
MAX_TITLE_ROWS = 20
HeadingTest = Callable[[str], bool]
CellRows = dict[int, list[str]]


@dataclass(frozen=True)
class Table:
    """A table's trimmed cells. Rows are numbered as in a spreadsheet, and empty ones are left out."""

    path: Path
    heading_row: int
    headings: list[str]
    rows: dict[int, list[str]]
    """Each row has as many cells as there are headings. A heading may be empty."""
    sheet: str = ""
    """The sheet's name, if the workbook has several."""

    @property
    def name(self) -> str:
        """The file and the sheet, for a message."""
        return f"{self.path}, sheet {self.sheet}" if self.sheet else str(self.path)

    def locate(self, row: int, column: int) -> str:
        """Return the file and the cell for a message. ``column`` counts from 0."""
        return _locate(self.name, row, column)


def read_tables(
    path: Path, is_key_heading: HeadingTest | None = None, is_wanted: Callable[[CellRows], bool] = bool
) -> list[Table]:
    """Read a file's table, or those of a workbook's sheets that are wanted. Raises ValueError.

    With ``is_key_heading``, the rows above the first one that has such a heading are a title.
    """
    delimiter, sheets = read_sheets(path, is_key_heading)
    wanted = {title: rows for title, rows in sheets.items() if len(sheets) == 1 or is_wanted(rows)}
    if sheets and not wanted:
        raise ValueError(f"{path}: none of the sheets {', '.join(sheets)} has the columns of this table; add them")
    return [
        _make_table(Table(path, 0, [], rows, title if len(sheets) > 1 else ""), delimiter, is_key_heading)
        for title, rows in (wanted or {"": {}}).items()
    ]


def read_sheets(path: Path, is_key_heading: HeadingTest | None = None) -> tuple[str, dict[str, CellRows]]:
    """Return a CSV file's delimiter, and the filled rows of each sheet. Raises ValueError."""
    data = _read_limited(path)
    if path.suffix.lower() == ".xlsx":
        from sage_harness.spreadsheets.workbook import read_workbook  # noqa: PLC0415 - openpyxl takes 0.1 s

        delimiter, sheets = "", read_workbook(path, data, MAX_TABLE_BYTES)
    else:
        delimiter, rows = _read_csv(path, data, is_key_heading)
        sheets = {"": rows}
    return delimiter, {
        title: {number: cells for number, cells in rows if any(map(str.strip, cells))} for title, rows in sheets.items()
    }


def find_headings(rows: CellRows, is_key_heading: HeadingTest | None) -> tuple[int, list[str]]:
    """Return the number and the trimmed cells of the row that has the headings."""
    candidates = (number for number, cells in rows.items() if _is_heading_row([*map(str.strip, cells)], is_key_heading))
    number = next(candidates, min(rows, default=0))
    return number, [unicodedata.normalize("NFC", name.strip()) for name in rows.get(number, [])]


def _make_table(sheet: Table, delimiter: str, is_key_heading: HeadingTest | None) -> Table:
    heading_row, headings = find_headings(sheet.rows, is_key_heading)
    for number, cells in sheet.rows.items():
        for index, cell in enumerate(cells if number >= heading_row else ()):
            if isinstance(cell, UnreadableCell):
                raise ValueError(f"{sheet.locate(number, index)}: {cell}")  # noqa: TRY004 - the file is wrong
    rows = {number: [*map(str.strip, cells)] for number, cells in sheet.rows.items() if number > heading_row}
    if duplicate_names := [name for name, count in Counter(headings).items() if name and count > 1]:
        raise ValueError(f"{sheet.name} has two columns '{duplicate_names[0]}'; rename one")
    for number, cells in rows.items():
        if any(cells[len(headings) :]):
            raise ValueError(
                f"{sheet.name}, row {number}: more cells than columns; quote a value that has '{delimiter}'"
            )
        cells[:] = [*cells, *[""] * len(headings)][: len(headings)]
    return replace(sheet, heading_row=heading_row, headings=headings, rows=rows)


def require_rows(tables: list[Table]) -> list[Table]:
    """Return the tables that have rows. Raises ValueError if none has."""
    if not (filled := [table for table in tables if table.rows]):
        raise ValueError(
            f"{tables[0].name} has no data; write the column names in the first row, and values below them"
        )
    return filled


def read_table_rows(path: Path) -> dict[int, dict[str, str]]:
    """Read a table whose first row has the headings, and map row numbers to the cells by heading. Raises ValueError."""
    table, *others = require_rows(read_tables(path))
    if others:
        sheets = ", ".join(one.sheet for one in (table, *others))
        raise ValueError(f"{path} has the sheets {sheets}; hide all but one, or save it as a file of its own")
    return {
        number: {name: cell for name, cell in zip(table.headings, cells, strict=True) if name}
        for number, cells in table.rows.items()
    }


def _is_heading_row(cells: list[str], is_key_heading: HeadingTest | None) -> bool:
    return is_key_heading is not None and sum(map(bool, cells)) > 1 and any(map(is_key_heading, cells))


def _read_limited(path: Path) -> bytes:
    try:
        with path.open("rb") as file:
            data = file.read(MAX_TABLE_BYTES + 1)
    except OSError as error:
        raise ValueError(f"{path} cannot be read: {error.strerror}") from error
    if len(data) > MAX_TABLE_BYTES:
        raise ValueError(f"{path} is larger than {MAX_TABLE_BYTES >> 20} MiB; keep only a sample of its rows")
    return data


def _read_csv(path: Path, data: bytes, is_key: HeadingTest | None) -> tuple[str, list[tuple[int, list[str]]]]:
    try:
        text = data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:  # guessing the encoding could silently corrupt the values
        delimiter, text = _find_delimiter(error.object[: error.start].decode(error.encoding) + "?", None)
        rows = list(csv.reader(io.StringIO(text, newline=""), delimiter=delimiter))
        place = _locate(path, len(rows), len(rows[-1]) - 1)
        raise ValueError(f"{place} is not Unicode text; save it as 'CSV UTF-8' or as XLSX") from error
    delimiter, text = _find_delimiter(text, is_key)
    csv.field_size_limit(max(csv.field_size_limit(), MAX_TABLE_BYTES))
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter, strict=True, skipinitialspace=True)
    try:
        return delimiter, list(enumerate(reader, start=1))
    except csv.Error as error:
        raise ValueError(f"{path}, line {reader.line_num}: {error}; check the quotes") from error


def _find_delimiter(text: str, is_key: HeadingTest | None) -> tuple[str, str]:
    """Return the delimiter of the headings' line, and the text without a line such as ``sep=;``."""
    if directive := re.match(r"sep=(.)\r?\n", text):
        return directive[1], text[directive.end() :]
    lines = text.lstrip().split("\n", MAX_TITLE_ROWS)[:MAX_TITLE_ROWS]
    candidates = (line for line in lines if _is_heading_row(re.split(f'[{DELIMITERS}"\r]', line), is_key))
    return max(DELIMITERS, key=re.sub(r'"[^"]*"', "", next(candidates, lines[0])).count), text


def _locate(path: Path | str, row: int, column: int) -> str:
    letters = ""
    while column >= 0:
        column, letters = column // 26 - 1, chr(ord("A") + column % 26) + letters
    return f"{path}, cell {letters}{row}"
