"""Renders HTML tables and file links for Robot's log."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from sage_results.recording.work import WorkloadStatistics
from sage_results.report.frame import render_template

Row = tuple[object, ...]


def render_table(headings: Sequence[str], rows: Iterable[Row]) -> str:
    return render_template("table", heads=headings, rows=rows)


def render_workload_table(workloads: Iterable[WorkloadStatistics], test_start_time: float | None = None) -> str:
    """Render the statistics of workloads as an HTML table.

    If ``test_start_time`` (a monotonic time) is given, the table also shows when each workload's longest wait began.
    """
    return render_template("work_in_log", works=list(workloads), zero=test_start_time)


def render_links(text: str, path_by_label: Mapping[str, str]) -> str:
    """Render ``text`` as HTML, followed by a link to each file.

    ``path_by_label`` maps the label of each link to the file's path. Paths are relative to the directory of Robot's
    log.
    """
    return render_template("links", text=text, files=path_by_label)
