"""Collects the result of each row of an application's test while it runs."""

from __future__ import annotations

import time
from collections.abc import Iterable
from dataclasses import replace

from robot.api import SkipExecution

from sage_harness.observers.timeline import Timeline
from sage_harness.redaction import redact
from sage_results.recording.advice import find_advised_message
from sage_results.recording.row_result import Figure, Injection, PromiseRecord, RowResult
from sage_results.recording.text import to_plain_text_lines
from sage_results.recording.verdict import OUTCOME_BY_ERROR_TYPE, Outcome


def _clean(text: str) -> str:
    return "\n".join(to_plain_text_lines(redact(text)))


class RowRecorder:
    """Builds `RowResult` records. A row is a draft until its keyword ends, so a search can discard its attempts."""

    def __init__(self, timeline: Timeline) -> None:
        self._timeline = timeline
        self._draft_time = 0.0
        self._finished: list[RowResult] = []
        self.draft = RowResult()

    def begin(self, fault: str, target: str = "", upgrade: str = "") -> None:
        self._draft_time = time.monotonic()
        self.draft = RowResult(str(fault), _clean(target), _clean(upgrade))

    def add_injection(
        self,
        nodes: Iterable[str],
        period: tuple[float, float],
        promises: Iterable[PromiseRecord],
        figures: Iterable[Figure],
    ) -> None:
        """Record one judged run under the fault. ``period`` is its start and end on the monotonic clock."""
        begin, end = (round(at - self._timeline.test_start_time, 3) for at in period)
        records = tuple(PromiseRecord(_clean(one.promise), one.state, _clean(one.summary)) for one in promises)
        injection = Injection(tuple(dict.fromkeys(map(str, nodes))), begin, end, records, tuple(figures))
        self.draft = replace(self.draft, injections=(*self.draft.injections, injection))

    def set_coverage(self, hit: Iterable[str], not_hit: Iterable[str]) -> None:
        self.draft = replace(self.draft, hit=tuple(map(_clean, hit)), not_hit=tuple(map(_clean, not_hit)))

    def add_notes(self, *notes: str) -> None:
        self.draft = replace(self.draft, notes=(*self.draft.notes, *map(_clean, notes)))

    def summarize(self, text: str, *advice: str) -> None:
        """Set the row's advice and summary. Further lines of ``text`` become its details."""
        summary, *details = _clean(text).split("\n")
        self.draft = replace(self.draft, summary=summary, details=tuple(details), advice=tuple(map(_clean, advice)))

    def end_keyword(self, start_time: float, error: BaseException | None = None) -> None:
        """Finish the keyword's row, if it had one. Advice outside a row, as for a failed start, gets its own record."""
        if self.draft.fault and self._draft_time < start_time:  # a keyword within the row, as with during=
            return
        if error is not None:
            outcome = OUTCOME_BY_ERROR_TYPE.get(type(error).__name__, Outcome.FAILED)
            self.draft = replace(self.draft, outcome=Outcome.SKIPPED if isinstance(error, SkipExecution) else outcome)
            if (message := find_advised_message(error)) and (self.draft.fault or message.advice):
                self.summarize(message.problem, *message.advice)
        if self.draft.summary or (self.draft.fault and error is not None):  # a timeout or Ctrl-C is no pass
            self._finished.append(self.draft)
        self.draft = RowResult()

    def pop_finished(self) -> list[RowResult]:
        """Return the rows that have ended since the last call."""
        rows, self._finished, self.draft = self._finished, [], RowResult()
        return rows
