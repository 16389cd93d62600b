"""Turns a JSON list of Parquet files in base64 into a list of their rows, with null for an unreadable file.

Usage: parquet_rows.py SITE, the directory of the application's packages, whose pyarrow it uses.
"""

from __future__ import annotations

import base64
import importlib
import io
import json
import sys
from pathlib import Path


def rows_of(data: bytes) -> list[str] | None:
    try:
        table = importlib.import_module("pyarrow.parquet").ParquetFile(io.BytesIO(data)).read(use_threads=False)
    except (ImportError, OSError, ValueError):
        return None
    return [json.dumps(row, sort_keys=True, default=str, ensure_ascii=False) for row in table.to_pylist()]


if __name__ == "__main__":
    sys.path.insert(0, str(Path(sys.argv[1]).expanduser()))
    json.dump([rows_of(base64.b64decode(file)) for file in json.load(sys.stdin)], sys.stdout)
