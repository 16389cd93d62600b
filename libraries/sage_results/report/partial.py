"""Keeps the finished tests of a run in a file that is valid at all times. Robot's own output is not, until the end."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from xml.sax.saxutils import escape, quoteattr

from robot import result

from sage_results.recording.accounting import REST_OF_RUN_NAME
from sage_results.recording.text import to_xml_characters

PARTIAL_SUFFIX = ".partial"
RESERVE_BYTES = 256 * 1024
"""The blank space at the end of the file, which takes further results when the disk is full."""


def get_partial_path(output_path: Path) -> Path:
    """Return the path of the partial results that belong to Robot's output file."""
    return output_path.with_name(output_path.name + PARTIAL_SUFFIX)


class PartialOutput:
    """A file in Robot's format, with tests but without their steps, that ends with an inconclusive entry.

    Each save overwrites only that end, so it takes constant time and needs no new disk space.
    """

    def __init__(self, output_path: Path) -> None:
        self.path = get_partial_path(output_path)
        self._unsaved = ['<?xml version="1.0" encoding="UTF-8"?>\n<robot generator="Robot" schemaversion="5">\n']
        self._open_suite_count = 0
        self._end_offset = self._end_size = self._file_size = 0

    def start_suite(self, suite: result.TestSuite) -> None:
        self._open_suite_count += 1
        self._unsaved += [
            f"<suite{_format_attributes({'name': suite.name, 'source': suite.source})}>\n",
            _format_metadata(suite),
            _format_element("status", start=suite.start_time, status="FAIL"),
        ]

    def add_test(self, test: result.TestCase) -> None:
        self._unsaved.append(_format_test(test))

    def end_suite(self, suite: result.TestSuite) -> None:
        """Add the outcome of the suite's teardown, whose failure fails all its tests. The top suite stays open."""
        if suite.has_teardown:
            self._unsaved.append(f'<kw type="TEARDOWN">\n{_format_status(suite.teardown)}</kw>\n')
        self._unsaved.append(_format_metadata(suite))
        if suite.parent is not None:
            self._open_suite_count -= 1
            self._unsaved.append("</suite>\n")

    def save(self, interruption_message: str, failing_test: result.TestCase | None = None) -> None:
        """Write what was added. ``failing_test`` has not ended, so the next save replaces it. Raises OSError."""
        rest = result.TestCase(REST_OF_RUN_NAME, status="FAIL", message=interruption_message)
        new = "".join(self._unsaved).encode()
        end = (
            (_format_test(failing_test) if failing_test else "")
            + "</suite>\n" * (self._open_suite_count - 1)
            + f"{_format_test(rest)}</suite>\n</robot>\n"
        ).encode()
        content = (new + end).ljust(self._end_size)
        descriptor = os.open(self.path, os.O_WRONLY | os.O_CREAT | (0 if self._file_size else os.O_TRUNC), 0o666)
        try:
            self._reserve(descriptor, self._end_offset + len(content))
            os.pwrite(descriptor, content, self._end_offset)
        finally:
            os.close(descriptor)
        self._unsaved, self._end_offset, self._end_size = [], self._end_offset + len(new), len(end)

    def _reserve(self, descriptor: int, size: int) -> None:
        """Lengthen the file to ``size`` first, because a write that is cut short would damage it."""
        while self._file_size < size:
            self._file_size += os.pwrite(descriptor, b" " * (size - self._file_size), self._file_size)
        if self._file_size < size + RESERVE_BYTES // 2:
            with suppress(OSError):
                self._file_size += os.pwrite(descriptor, b" " * RESERVE_BYTES, self._file_size)


def _format_test(test: result.TestCase) -> str:
    tags = "".join(_format_element("tag", tag) for tag in test.tags)
    attributes = _format_attributes({"name": test.name, "line": test.lineno})
    tags += _format_element("doc", test.doc)
    return f"<test{attributes}>\n{tags}{_format_metadata(test)}{_format_status(test)}</test>\n"


def _format_metadata(item: result.TestCase | result.TestSuite) -> str:
    return "".join(_format_element("meta", value, name=name) for name, value in item.metadata.items())


def _format_status(item: result.TestCase | result.Keyword) -> str:
    seconds = item.elapsed_time.total_seconds()
    return _format_element("status", item.message, status=item.status, start=item.start_time, elapsed=seconds)


def _format_element(tag: str, text: str = "", **attributes: object) -> str:
    return f"<{tag}{_format_attributes(attributes)}>{escape(to_xml_characters(text))}</{tag}>\n"


def _format_attributes(attributes: Mapping[str, object]) -> str:
    return "".join(
        f" {name}={quoteattr(to_xml_characters(str(value)))}" for name, value in attributes.items() if value is not None
    )
