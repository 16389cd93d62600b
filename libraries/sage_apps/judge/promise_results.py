"""The verdict of a row, from the result of each promise: held, broken or not shown."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from sage_results.recording.advice import AdvisedMessage, append_advice
from sage_results.recording.row_result import PromiseRecord, PromiseState
from sage_results.recording.verdict import DeadlineError, InconclusiveError, WrongResultError


@dataclass(frozen=True)
class PromiseResult(PromiseRecord):
    """The result of checking one promise.

    ``summary`` is one line: what was counted, or what was missing. ``evidence`` shows examples of a broken promise.
    ``is_only_late`` is true if the promise was broken only by a missed time limit.
    """

    evidence: str = ""
    advice: tuple[str, ...] = ()
    is_only_late: bool = False


def select_results(results: Sequence[PromiseResult], state: PromiseState) -> list[PromiseResult]:
    return [result for result in results if result.state is state]


def format_promise_lines(results: Sequence[PromiseRecord]) -> str:
    """Return a line for each promise, to append to a message. Broken promises come first."""
    return "".join(
        f"\n{state}: {result.promise}: {result.summary}"
        for state in PromiseState
        for result in results
        if result.state is state
    )


def describe_broken_promises(results: Sequence[PromiseResult]) -> str:
    """Describe the broken promises with their evidence. The first line names all of them, in the given order."""
    broken = select_results(results, PromiseState.BROKEN)
    if len(broken) == 1:
        return broken[0].evidence or broken[0].summary
    headline = "; ".join(result.summary for result in broken)
    return "\n".join([headline, *(result.evidence for result in broken if result.evidence not in {"", result.summary})])


def raise_unless_held(results: Sequence[PromiseResult], *advice: str, details: str = "", figures: str = "") -> None:
    """Raise an error unless every promise held. ``results`` lists the gravest promise first.

    Raises WrongResultError for a broken promise, or DeadlineError if only time limits were missed. Otherwise, raises
    InconclusiveError for a promise that was not shown. ``details`` and ``advice`` follow the evidence of a failure, and
    ``figures`` ends the message.
    """
    appendix = format_promise_lines(results) + figures
    if broken := select_results(results, PromiseState.BROKEN):
        all_advice = [*(hint for result in broken for hint in result.advice), *advice]
        message = append_advice(describe_broken_promises(results) + details, *all_advice)
        error_type = DeadlineError if all(result.is_only_late for result in broken) else WrongResultError
        raise error_type(AdvisedMessage(message, appendix=appendix))
    if not_shown := select_results(results, PromiseState.NOT_SHOWN):
        message = append_advice(not_shown[0].summary, *(hint for result in not_shown for hint in result.advice))
        raise InconclusiveError(AdvisedMessage(message, appendix=appendix))
