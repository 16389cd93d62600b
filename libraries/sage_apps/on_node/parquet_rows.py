"""Convert Parquet files to rows of JSON.

Usage: parquet_rows.py SITE

SITE is the application's package directory, from which pyarrow is imported. The input is a JSON list of base64-encoded
files. The output lists the rows of each file, or null if the file is unreadable.
"""

from __future__ import annotations

import base64
import importlib
import io
import json
import sys
from pathlib import Path


def read_rows(data: bytes) -> list[str] | None:
    try:
        table = importlib.import_module("pyarrow.parquet").ParquetFile(io.BytesIO(data)).read(use_threads=False)
    except (ImportError, OSError, ValueError):
        return None
    return [json.dumps(row, sort_keys=True, default=str, ensure_ascii=False) for row in table.to_pylist()]


if __name__ == "__main__":
    sys.path.insert(0, str(Path(sys.argv[1]).expanduser()))
    json.dump([read_rows(base64.b64decode(file)) for file in json.load(sys.stdin)], sys.stdout)
