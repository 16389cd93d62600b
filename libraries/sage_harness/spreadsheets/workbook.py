"""Reads the cells of an XLSX file as the text that a spreadsheet program shows."""

from __future__ import annotations

import io
import re
import warnings
from bisect import bisect
from datetime import timedelta
from html import unescape as unescape_xml
from pathlib import Path
from typing import Any
from zipfile import ZipFile

from openpyxl import load_workbook  # type: ignore[import-untyped]  # it has no type hints
from openpyxl.utils.cell import range_boundaries  # type: ignore[import-untyped]  # it has no type hints
from openpyxl.utils.escape import unescape  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.spreadsheets.number_format import UnreadableCell, format_number

NumberedRows = list[tuple[int, list[str]]]
_APPEARANCE_PATTERN = re.compile(
    rb"<((?:\w+:)?(?:fonts|fills|borders|dxfs|cellStyles|colors))\b[^>]*(?<!/)>.*?</\1>", re.DOTALL
)
_MERGED_RANGE_PATTERN = re.compile(r"<(?:\w+:)?mergeCell ref=\"([A-Z]+\d+:[A-Z]+\d+)\"")
_LIST_SOURCE_PATTERN = re.compile(r"<(?:\w+:)?formula1>(?:<\w+:f>)?([^<]+)")
"""Matches the source of a drop-down list. openpyxl omits those that Excel writes for another sheet."""


def read_workbook(path: Path, data: bytes, max_bytes: int) -> dict[str, NumberedRows]:
    """Return the rows of each visible sheet that has content and feeds no drop-down list. Raises ValueError.

    A cell whose text is unknown is an `UnreadableCell`, since the caller may not need its sheet.
    """
    try:
        with ZipFile(io.BytesIO(data)) as archive, warnings.catch_warnings(action="ignore"):  # about styles
            is_too_large = sum(entry.file_size for entry in archive.infolist()) > max_bytes
            sheets = None if is_too_large else _read_sheets(_remove_appearance(archive))
    except Exception as error:  # openpyxl has no error class for a damaged file
        raise ValueError(f"{path} is not an XLSX file; save it as 'Excel Workbook', without a password") from error
    if sheets is None:
        raise ValueError(f"{path} unpacks to more than {max_bytes >> 20} MiB; keep only a sample of its rows")
    return {title: _format_sheet(cells, xml) for title, (cells, xml) in sheets.items()}


def _remove_appearance(archive: ZipFile) -> bytes:
    """Return the file without its fonts, fills and borders, of which openpyxl refuses some that Excel accepts."""
    with ZipFile(buffer := io.BytesIO(), "w") as copy:
        for name in archive.namelist():
            content = archive.read(name)
            copy.writestr(name, _APPEARANCE_PATTERN.sub(b"", content) if name.endswith("styles.xml") else content)
    return buffer.getvalue()


def _read_sheets(data: bytes) -> dict[str, tuple[list[Any], str]]:
    # Only the read-only mode makes no object for each cell of a merged range.
    values, formulas = (load_workbook(io.BytesIO(data), read_only=True, data_only=each) for each in (True, False))
    xml_by_title = {sheet.title: sheet._get_source().read().decode() for sheet in values.worksheets}
    list_titles = {
        title
        for own_title, xml in xml_by_title.items()
        for source in map(unescape_xml, _LIST_SOURCE_PATTERN.findall(xml))
        for formula in [getattr(values.defined_names.get(source), "attr_text", source)]
        if (title := formula.rpartition("!")[0].strip("='").replace("''", "'")) != own_title
    }
    sheets = {}
    for sheet in values.worksheets:
        if sheet.sheet_state == "visible" and sheet.title not in list_titles:
            filled = {cell.coordinate for cell in _list_cells(formulas[sheet.title]) if cell.value is not None}
            if cells := [cell for cell in _list_cells(sheet) if cell.coordinate in filled]:
                sheets[sheet.title] = cells, xml_by_title[sheet.title]
    return sheets


def _list_cells(sheet: Any) -> list[Any]:  # noqa: ANN401 - openpyxl has no type hints
    sheet.reset_dimensions()  # some programs state wrong ones
    return [cell for row in sheet.iter_rows() for cell in row if hasattr(cell, "coordinate")]


def _format_sheet(cells: list[Any], xml: str) -> NumberedRows:
    texts = {(cell.row, cell.column): _format_cell(cell) for cell in cells}
    rows = sorted({row for row, _ in texts})
    for column, top, _, bottom in map(range_boundaries, _MERGED_RANGE_PATTERN.findall(xml)):
        for row in rows[bisect(rows, top) : bisect(rows, bottom)]:  # the value is shown beside each of these rows
            texts[row, column] = texts.get((top, column), "")
    columns = range(1, max(column for _, column in texts) + 1)
    return [(row, [texts.get((row, column), "") for column in columns]) for row in rows]


def _format_cell(cell: Any) -> str:  # noqa: ANN401 - openpyxl has no type hints
    value = cell.value
    if value is None:
        return (
            "" if cell.data_type == "str" else UnreadableCell("its formula has no result; open the file, and save it")
        )
    if isinstance(value, timedelta):
        minutes, seconds = divmod(round(value.total_seconds()), 60)
        return f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"
    if cell.data_type == "n":
        return format_number(value, cell.number_format)
    return str(unescape(str(value))).replace("\r\n", "\n")
