"""HTML for Robot's log: tables, and links to files beside the log."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from sage_results.recording.work import WorkFigures
from sage_results.report.frame import render

Row = tuple[object, ...]


def table(heads: Sequence[str], rows: Iterable[Row]) -> str:
    return render("table", heads=heads, rows=rows)


def work_table(works: Iterable[WorkFigures], zero: float | None = None) -> str:
    """The workloads' figures. Given ``zero``, the test's monotonic start time, it also shows when stalls began."""
    return render("work_in_log", works=list(works), zero=zero)


def links(text: str, files: Mapping[str, str]) -> str:
    """The text as HTML with a link to each of the ``files``: their paths from the log's directory, by name."""
    return render("links", text=text, files=files)
