"""Compare the result files of two runs of a job.

Tables are compared row by row, text files line by line, and all other files byte by byte.
"""

from __future__ import annotations

import csv
import glob
import gzip
import hashlib
import io
import json
import re
import zlib
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import PurePosixPath
from typing import Self

MAX_EXCERPT_LENGTH = 80
BINARY_FILES_UNIT = "files (compared byte by byte)"
_NUMBER_PATTERN = re.compile(r"[-+]?[\d.]+(e[-+]?\d+)?")
_DIGEST_PATTERN = re.compile(rb"sha256 [0-9a-f]{64}")
"""Matches the checksum that replaces the content of a file that was too large to fetch."""
ParquetReader = Callable[[Sequence[bytes]], Sequence[list[str] | None]]
"""A function that returns the rows of each Parquet file, with None in place of an unreadable file."""


@dataclass(frozen=True)
class ResultContent:
    """The combined content of the result files that match a glob pattern.

    ``items`` holds the content, split into rows, lines or whole files. ``unit`` names the kind of item for use in
    messages, such as "rows" or "lines".
    """

    items: list[str]
    unit: str
    is_ordered: bool
    items_by_file: Mapping[str, Counter[str]] = field(default_factory=dict)

    @classmethod
    def from_files(cls, pattern: str, files: Mapping[str, bytes], read_parquet: ParquetReader) -> Self:
        """Parse and combine the files that matched a glob pattern.

        If the pattern contains a wildcard, later comparisons ignore the order of the rows. This is because parallel
        writers divide the rows among files differently in each run.
        """
        parquet_file_names = [name for name, data in files.items() if data.startswith(b"PAR1")]
        parquet_rows_by_name = dict(
            zip(
                parquet_file_names,
                read_parquet([files[name] for name in parquet_file_names]) if parquet_file_names else (),
                strict=True,
            )
        )
        parsed_files = [
            _parse_file(name.lower(), data)
            if (rows := parquet_rows_by_name.get(name)) is None
            else (rows, "rows", None)
            for name, data in files.items()
        ]
        # A file's only row may be data, unless it also stands above the rows of another file.
        headers = {header for file_items, _, header in parsed_files if header and len(file_items) > 1}
        items, units, seen_headers = [], set(), set()
        for file_items, unit, header in parsed_files:
            items += file_items[header in seen_headers :]
            seen_headers |= {header} & headers
            units.add(unit)
        items_by_file = {name: Counter(parsed[0]) for name, parsed in zip(files, parsed_files, strict=True)}
        return cls(items, " or ".join(sorted(units)), not glob.has_magic(pattern), items_by_file)

    def find_file_with_other_items(self, other: ResultContent) -> str:
        """Return the name of a file whose content is in another file in ``other``, or "" if there is none.

        Files whose names differ only in numbers are parts of one whole, and may divide it in any way. Only if they
        have exchanged their whole contents is that reported.
        """
        ours, theirs = self.items_by_file, other.items_by_file
        changed = [name for name in ours if ours[name] != theirs.get(name)] if ours.keys() == theirs.keys() else []
        if all(theirs[name] in ours.values() for name in changed):
            return next(iter(changed), "")

        def mask_numbers(name: str) -> tuple[str, str]:
            return PurePosixPath(name).parent.name, re.sub(r"[0-9a-f]*\d[0-9a-f]*", "0", PurePosixPath(name).name)

        differences: dict[tuple[str, str], Counter[str]] = defaultdict(Counter)
        for name in changed:
            differences[mask_numbers(name)].update(ours[name])
            differences[mask_numbers(name)].subtract(theirs[name])
        return next((name for name in changed if any(differences[mask_numbers(name)].values())), "")

    def is_duplicated_in(self, other: ResultContent) -> bool:
        """Return whether ``other`` is longer, and has some of these items more often."""
        extra_counts = Counter(other.items) - Counter(self.items)
        return len(other.items) > len(self.items) and not extra_counts.keys().isdisjoint(self.items)

    def describe_difference(self, other: ResultContent, *, ignore_order: bool = False) -> str:
        """Describe how ``other`` differs from this content. Return an empty string if they match."""
        expected_counts, actual_counts = Counter(self.items), Counter(other.items)
        differences = [
            f"{items.total()} {label} {self.unit}, such as '{next(iter(items))[:MAX_EXCERPT_LENGTH]}'"
            for label, items in {
                "missing": expected_counts - actual_counts,
                "extra": actual_counts - expected_counts,
            }.items()
            if items
        ]
        is_reordered = self.is_ordered and not ignore_order and self.items != other.items
        return " and ".join(differences) or f"the same {self.unit} in another order" * is_reordered


def _parse_file(name: str, data: bytes) -> tuple[list[str], str, str | None]:
    """Split a file into items for comparison, and return ``(items, unit, header)``.

    ``unit`` says whether the items are rows, lines or whole files. ``header`` is the header row, or None.
    """
    with suppress(ValueError, OSError, EOFError, zlib.error):
        text = (gzip.decompress(data) if name.endswith(".gz") else data).decode("utf-8-sig")
        if "\0" not in text and not _DIGEST_PATTERN.fullmatch(data):
            return _parse_text(name.removesuffix(".gz"), text)
    digest = data.decode() if _DIGEST_PATTERN.fullmatch(data) else f"sha256 {hashlib.sha256(data).hexdigest()}"
    return [digest], BINARY_FILES_UNIT, None


def _parse_text(name: str, text: str) -> tuple[list[str], str, str | None]:
    with suppress(ValueError, csv.Error):
        if name.endswith((".csv", ".tsv")):
            csv_rows = list(csv.reader(io.StringIO(text, newline=""), delimiter="," if name.endswith(".csv") else "\t"))
            rows = [",".join(json.dumps(cell) if {*cell} & {*',"\n'} else cell for cell in row) for row in csv_rows]
            return rows, "rows", rows[0] if rows and not any(map(_NUMBER_PATTERN.fullmatch, csv_rows[0])) else None
        if name.endswith((".json", ".jsonl", ".ndjson")):
            with suppress(ValueError):
                return [_normalize_json(text)], "rows", None
            return [_normalize_json(line) for line in text.split("\n") if line.strip()], "rows", None
    return text.splitlines(), "lines", None


def _normalize_json(text: str) -> str:
    return json.dumps(json.loads(text), sort_keys=True, ensure_ascii=False)
