"""Chooses the rows that a test shows in the report, and the period that each row's chart covers."""

from __future__ import annotations

from dataclasses import dataclass, replace

from sage_results.recording.findings import Finding
from sage_results.recording.row_result import RowResult
from sage_results.recording.run import RecordedTest
from sage_results.recording.verdict import UNSUCCESSFUL_OUTCOMES
from sage_results.report.lanes import TimelineLayout, compute_period_layout

MARGIN_SECONDS = 3.0
"""The time before the first fault that a chart shows if its row has no recorded period."""


@dataclass(frozen=True)
class RowPanel:
    """One row of an application's test, with its chart around the fault."""

    finding: Finding
    timeline: TimelineLayout | None


def build_panels(test: RecordedTest, *, is_trial: bool) -> list[RowPanel]:
    """Return a panel for each row of a test or, if the test did not pass, for each row that did not.

    In a trial, which is a run of one named application, a test without such rows gets one panel from its message.
    """
    has_failed = test.outcome in UNSUCCESSFUL_OUTCOMES
    rows = [row for row in test.rows if row.fault and (row.outcome in UNSUCCESSFUL_OUTCOMES) == has_failed]
    if len(rows) > 1:
        findings = [Finding(0, test.name, row.outcome, row) for row in rows if row.summary]
    elif rows or is_trial:
        findings = [Finding.from_test_result(0, test.name, test.outcome, test.message, test.rows)]
    else:
        findings = []
    return [RowPanel(replace(one, names_options=is_trial), _lay_out(test, one.row)) for one in findings]


def _lay_out(test: RecordedTest, row: RowResult) -> TimelineLayout | None:
    recording, injections = test.recording, row.deciding_injections
    if injections and injections[-1].end:
        begin, end = recording.begin + injections[0].begin, recording.begin + injections[-1].end
    elif recording.work:
        begin, end = recording.work[0].begin, recording.work[-1].end
    elif recording.faults:
        begin, end = recording.faults[0].injected - MARGIN_SECONDS, recording.end
    else:
        return None
    title = f"The time around the fault in {test.name}"
    return compute_period_layout(recording, title, test.figures, max(begin, recording.begin), end)
