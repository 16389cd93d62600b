"""Reads the cells of an XLSX file as the text that a spreadsheet program shows."""

from __future__ import annotations

import io
import warnings
from datetime import timedelta
from pathlib import Path
from typing import Any
from zipfile import ZipFile

from openpyxl import load_workbook  # type: ignore[import-untyped]  # it has no type hints


def read_workbook(path: Path, data: bytes, max_bytes: int) -> list[tuple[int, list[str]]]:
    """Return the numbered rows of the one sheet that has content. Raises ValueError for any other file."""
    try:
        with ZipFile(io.BytesIO(data)) as archive, warnings.catch_warnings(action="ignore"):  # about styles
            is_too_large = sum(entry.file_size for entry in archive.infolist()) > max_bytes
            books = [] if is_too_large else [load_workbook(io.BytesIO(data), data_only=each) for each in (True, False)]
    except Exception as error:  # openpyxl has no error class for a damaged file
        raise ValueError(f"{path} is not an XLSX file; save it as 'Excel Workbook', without a password") from error
    if not books:
        raise ValueError(f"{path} unpacks to more than {max_bytes >> 20} MiB; keep only a sample of its rows")
    values, formulas = books
    filled_cells = {sheet.title: _list_filled_cells(sheet) for sheet in formulas.worksheets}
    titles = [title for title, cells in filled_cells.items() if cells]
    if len(titles) > 1:
        raise ValueError(f"{path} has the sheets {', '.join(titles)}; save each table as a file of its own")
    if not titles:
        return []
    sheet, texts = values[titles[0]], {}
    for formula in filled_cells[titles[0]]:
        cell = sheet.cell(formula.row, formula.column)
        if cell.value is None and cell.data_type != "str":
            raise ValueError(f"{path}, cell {cell.coordinate}: its formula has no result; open the file, and save it")
        texts[cell.row, cell.column] = _format_cell(cell)
    for merged in sheet.merged_cells.ranges:  # the value is shown beside each of these rows
        for row in range(merged.min_row + 1, merged.max_row + 1):
            texts[row, merged.min_col] = texts.get((merged.min_row, merged.min_col), "")
    columns = range(1, max(column for _, column in texts) + 1)
    return [(row, [texts.get((row, column), "") for column in columns]) for row in sorted({row for row, _ in texts})]


def _list_filled_cells(sheet: Any) -> list[Any]:  # noqa: ANN401 - openpyxl has no type hints
    # iter_rows() would create every cell up to the last one that has a style, which may be a million rows down.
    return [cell for cell in sheet._cells.values() if cell.value is not None]


def _format_cell(cell: Any) -> str:  # noqa: ANN401 - openpyxl has no type hints
    value = cell.value
    if isinstance(value, timedelta):
        minutes, seconds = divmod(round(value.total_seconds()), 60)
        return f"{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"
    if cell.data_type == "n" and value is not None:
        return f"{value * 100:.12g}%" if "%" in cell.number_format else f"{value:.15g}"
    return "" if value is None else str(value)
