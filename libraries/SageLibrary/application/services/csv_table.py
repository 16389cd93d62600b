"""Read CSV files exported by spreadsheet programs."""

from __future__ import annotations

import codecs
import csv
import io
import re
import unicodedata
from collections import Counter
from pathlib import Path

DELIMITERS = ",;\t"
UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)


def read_csv_rows(path: Path) -> dict[int, dict[str, str]]:
    """Read a CSV file, and return a dictionary that maps row numbers to rows.

    Each row maps column names to values; both are trimmed. Rows are numbered as in a spreadsheet. Raises ValueError
    if the file is unreadable or malformed.
    """
    text = _read_unicode_file(path)
    if sep_directive_match := re.match(r"sep=(.)\r?\n", text):
        delimiter, text = sep_directive_match[1], text[sep_directive_match.end() :]
    else:
        delimiter = max(DELIMITERS, key=re.sub(r'"[^"]*"', "", text.lstrip().partition("\n")[0]).count)
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=delimiter, strict=True, skipinitialspace=True)
    try:
        rows = {number: cells for number, cells in enumerate(reader, start=1) if any(map(str.strip, cells))}
    except csv.Error as error:
        raise ValueError(f"{path}, line {reader.line_num}: {error}; check the quotes") from error
    column_names = [unicodedata.normalize("NFC", name.strip()) for name in rows.pop(min(rows, default=0), [])]
    if not rows:
        raise ValueError(f"{path} has no data; write the column names in the first row, and values below them")
    if duplicate_names := [name for name, count in Counter(column_names).items() if name and count > 1]:
        raise ValueError(f"{path} has two columns '{duplicate_names[0]}'; rename one")
    for number, cells in rows.items():
        if any(map(str.strip, cells[len(column_names) :])):
            raise ValueError(f"{path}, row {number}: more cells than columns; quote a value that has '{delimiter}'")
        cells.extend([""] * (len(column_names) - len(cells)))
    return {
        number: {name: cell.strip() for name, cell in zip(column_names, cells, strict=False) if name}
        for number, cells in rows.items()
    }


def _read_unicode_file(path: Path) -> str:
    try:
        data = path.read_bytes()
        return data.decode("utf-16" if data.startswith(UTF16_MARKS) else "utf-8-sig")
    except OSError as error:
        raise ValueError(f"{path} cannot be read: {error.strerror}") from error
    except UnicodeDecodeError as error:  # guessing the encoding could silently corrupt the values
        raise ValueError(f"{path} is not Unicode text; save it as 'CSV UTF-8'") from error
