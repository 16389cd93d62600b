"""Makes the workbook of a new project: a fault table with drop-down lists."""

from __future__ import annotations

import io

from openpyxl import Workbook  # type: ignore[import-untyped]  # it has no type hints
from openpyxl.styles import Font  # type: ignore[import-untyped]  # it has no type hints
from openpyxl.utils import get_column_letter  # type: ignore[import-untyped]  # it has no type hints
from openpyxl.worksheet.datavalidation import DataValidation  # type: ignore[import-untyped]  # it has no type hints

from sage_harness.vocabulary.target import WORDS
from sage_lab.faults import catalogue
from SageLibrary.tables.columns import EXPECTATIONS

ROWS = (
    ("ID", "name", "fault", "target", "lasting", "expect", "noticed", "repaired", "tags", "Ticket"),
    ("1", "A Crashed Worker Returns", "raylet killed", "one worker", "0 s", "repair", "5 s", "60 s", "incident", ""),
    ("2", "A Short Outage Is Waited Out", "frozen", "worker-1", "3 s", "no repair", "5 s", "", "incident", ""),
)
LAST_ROW_WITH_LISTS = 500


def render_workbook() -> bytes:
    """Return the XLSX file. Its lists only offer values, since a cell may also join several with +."""
    book = Workbook()
    sheet, lists = book.active, book.create_sheet("Lists")
    sheet.title, sheet.freeze_panes = "Incidents", "A2"
    for row in ROWS:
        sheet.append([text or None for text in row])
    for cell, *texts in zip(sheet[1], *ROWS, strict=True):
        cell.font = Font(bold=True)
        column = sheet.column_dimensions[cell.column_letter]
        column.width, column.number_format = max(map(len, texts)) + 4, "@"  # text, so that 1:30 stays what it is
    choices = {
        "fault": [kind.name for kind in catalogue()],
        "target": [*WORDS, "worker-1", "worker-2"],
        "expect": list(EXPECTATIONS),
    }
    for number, (heading, values) in enumerate(choices.items(), start=1):
        for row_number, value in enumerate(values, start=1):
            lists.cell(row_number, number, value)
        source, target = get_column_letter(number), get_column_letter(ROWS[0].index(heading) + 1)
        validation = DataValidation(type="list", formula1=f"Lists!${source}$1:${source}${len(values)}")
        validation.add(f"{target}2:{target}{LAST_ROW_WITH_LISTS}")
        sheet.add_data_validation(validation)
    book.save(buffer := io.BytesIO())
    return buffer.getvalue()
