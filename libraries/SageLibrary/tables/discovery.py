"""Finds the fault tables in directories of suites, among requests, data and the tables of DataDriver."""

from __future__ import annotations

import csv
from collections.abc import Iterable, Iterator
from pathlib import Path

from sage_harness.spreadsheets.table_file import DELIMITERS, MAX_TABLE_BYTES, TABLE_SUFFIXES, read_sheets
from SageLibrary.tables.columns import is_fault_heading, is_fault_table

_IGNORED_PREFIXES = ("_", ".", "~$")
"""Robot's own prefixes for files that are no suites, and that of Excel's lock files."""
_SAMPLE_BYTES = 8192


def find_fault_tables(paths: Iterable[Path]) -> list[Path]:
    """Return the tables among these paths, and the fault tables in the directories among them."""
    tables = []
    for path in paths:
        files = list(_iter_files(path)) if path.is_dir() else []
        candidates = [file for file in files if file.suffix.lower() in TABLE_SUFFIXES and _may_be_fault_table(file)]
        drivers = _read_data_driver_suites(files) if candidates else {}
        tables += [path] if path.suffix.lower() in TABLE_SUFFIXES and not files else []
        tables += [
            table
            for table in candidates
            if not any(table.name in text or suite.stem == table.stem for suite, text in drivers.items())
        ]
    return tables


def _iter_files(directory: Path) -> Iterator[Path]:
    for path in sorted(directory.iterdir()):
        if not path.name.startswith(_IGNORED_PREFIXES):
            yield from _iter_files(path) if path.is_dir() else [path]


def _read_data_driver_suites(files: Iterable[Path]) -> dict[Path, str]:
    """Return the text of each suite that imports DataDriver."""
    texts = {file: file.read_text(encoding="utf-8", errors="replace") for file in files if file.suffix == ".robot"}
    return {file: text for file, text in texts.items() if "DataDriver" in text}


def _may_be_fault_table(path: Path) -> bool:
    """Return whether a file is a fault table, or may be one that cannot be read. Its parser then says why."""
    if not path.is_file() or path.stat().st_size > MAX_TABLE_BYTES:
        return False
    try:
        return any(map(is_fault_table, read_sheets(path, is_fault_heading)[1].values()))
    except ValueError:
        lines = path.read_bytes()[:_SAMPLE_BYTES].decode(errors="replace").splitlines()
        samples = (dict(enumerate(csv.reader(lines, delimiter=delimiter))) for delimiter in DELIMITERS)
        return path.suffix.lower() == ".xlsx" or not "".join(lines[:1]).isascii() or any(map(is_fault_table, samples))
