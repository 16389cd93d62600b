"""Records the rows of a table that were not run. Robot shows such a table as passed if any other row passes."""

from __future__ import annotations

import os

from robot import result, running
from robot.libraries.BuiltIn import BuiltIn

from sage_harness.redaction import redact
from sage_results.recording.metadata import add_row_not_run
from sage_results.recording.rows import format_row_label


class RowsNotRunListener:
    """Adds each skipped or omitted row to its test's metadata. Register it before the listeners that record results."""

    ROBOT_LISTENER_API_VERSION = 3

    def __init__(self) -> None:
        self._rows: list[tuple[running.Keyword, result.Keyword]] = []

    def end_keyword(self, data: running.Keyword, outcome: result.Keyword) -> None:
        if _is_row(data, outcome):
            self._rows.append((data, outcome))

    def end_test(self, _: running.TestCase, test: result.TestCase) -> None:
        rows, self._rows = self._rows, []
        if BuiltIn().dry_run_active or len(rows) == 1:  # a test of one row has that row's status and reason
            return
        for row, outcome in rows:
            if outcome.skipped or outcome.not_run:
                label = format_row_label(os.path.relpath(row.source or "."), row.lineno or 0, [*map(str, row.args)])
                add_row_not_run(test, redact(label), redact(outcome.message) or "an earlier row ended the test")


def _is_row(data: running.Keyword, outcome: result.Keyword) -> bool:
    """Return whether a step is a row of a table. A row in a branch that was not taken is none."""
    parent = data.parent
    while parent is not None and not isinstance(parent, running.TestCase | running.Keyword | running.UserKeyword):
        if isinstance(parent, running.IfBranch) and outcome.not_run:
            return False
        parent = getattr(parent, "parent", None)
    return isinstance(parent, running.TestCase) and bool(parent.template) and data.type == data.KEYWORD
