"""Reads a row from a test's message, for results of earlier releases and for errors that left no record."""

from __future__ import annotations

import re

from sage_results.recording.advice import ADVICE_PREFIX
from sage_results.recording.row_result import Injection, PromiseRecord, PromiseState, RowResult
from sage_results.recording.rows import EVIDENCE_PATH_PREFIX, ROW_LABEL_REGEX, split_failures
from sage_results.recording.text import to_plain_text_lines
from sage_results.recording.verdict import Outcome

HIT_COMPONENTS_PREFIX, MISSED_COMPONENTS_PREFIX = "hit: ", "not hit: "
FAULT_SEARCH_LINE_PREFIX, LATENCY_PREFIX = "search: ", "latency: "
SETUP_FAILURE_PREFIX = "Parent suite setup failed:"
_ERROR_PREFIX_PATTERN = re.compile(
    rf"(?:{SETUP_FAILURE_PREFIX}\s*)?(?:{ROW_LABEL_REGEX})?(?:(?:Application|Inconclusive|Infra)Error: )?"
)


def parse_row_message(outcome: Outcome, message: str) -> RowResult:
    """Return the row that the first failure of a message describes. It has no fault, times or figures."""
    failure = _ERROR_PREFIX_PATTERN.sub("", split_failures(message.partition(EVIDENCE_PATH_PREFIX)[0])[0], count=1)
    summary, *lines = to_plain_text_lines(failure) if failure else ["no message"]

    def take(prefix: str) -> tuple[str, ...]:
        taken = [line for line in lines if line.lstrip().startswith(prefix)]
        lines[:] = [line for line in lines if line not in taken]
        return tuple(line.strip().removeprefix(prefix) for line in taken)

    promises = tuple(
        PromiseRecord(line.partition(": ")[0], state, line.partition(": ")[2])
        for state in PromiseState
        for line in take(f"{state}: ")
    )
    return RowResult(
        outcome=outcome,
        summary=summary.split(": ", 1)[-1] if outcome is Outcome.PASSED else summary,  # without the fault's name
        advice=take(ADVICE_PREFIX.lstrip()),
        hit=take(HIT_COMPONENTS_PREFIX),
        not_hit=take(MISSED_COMPONENTS_PREFIX),
        notes=(*(LATENCY_PREFIX + line for line in take(LATENCY_PREFIX)), *take(FAULT_SEARCH_LINE_PREFIX)),
        injections=(Injection((), 0, 0, promises),) * bool(promises),
        details=tuple(lines),
    )
