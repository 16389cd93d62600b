"""Keeps an application's secrets out of the result files that are saved or quoted."""

from __future__ import annotations

import gzip
import zlib
from contextlib import suppress
from dataclasses import replace

from sage_apps.jobs.result_files import ParquetReader, ResultContent
from sage_apps.spec.secrets import Secrets

WITHHELD_FILE_CONTENT = b"This file is not kept, because it contains a secret.\n"
_GZIP_MAGIC, _PARQUET_MAGIC = b"\x1f\x8b", b"PAR1"


def mask_content(content: ResultContent, secrets: Secrets) -> ResultContent:
    return replace(content, items=list(map(secrets.mask, content.items))) if secrets.values else content


def mask_file(data: bytes, secrets: Secrets, read_parquet: ParquetReader) -> bytes:
    """Return a file without the secrets. A binary file that has one becomes a note, because a mask would corrupt it."""
    if not secrets.values:
        return data
    if data.startswith(_GZIP_MAGIC):
        with suppress(OSError, EOFError, zlib.error):
            masked_data = mask_file(plain_data := gzip.decompress(data), secrets, read_parquet)
            return data if masked_data == plain_data else gzip.compress(masked_data)
    text = data.decode(errors="surrogateescape")
    if "\0" not in text:
        return secrets.mask(text).encode(errors="surrogateescape")
    rows = read_parquet([data])[0] if data.startswith(_PARQUET_MAGIC) else None
    return WITHHELD_FILE_CONTENT if any(secrets.mask(part) != part for part in (text, *(rows or ()))) else data
