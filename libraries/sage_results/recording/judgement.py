"""Derives each test's outcome, the answers to the requirements and the verdict from an account."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Generic

from sage_results.recording.account import Account, ResultT, Scope, TestResult
from sage_results.recording.accounting import ENTRY_NAMES, REQUIREMENTS_NAME, STALE_LINES_NAME
from sage_results.recording.identity import Identity
from sage_results.recording.known_failures import KnownFailure, excuse, list_rows_by_line
from sage_results.recording.requirements import (
    RequirementAnswer,
    RequirementState,
    Showing,
    answer_requirements,
    describe_open_requirements,
)
from sage_results.recording.rows import get_row_cells, is_row_selected
from sage_results.recording.verdict import (
    GREEN_OUTCOMES,
    SKIPPED_FAILURE_PATTERN,
    STALE_LINE_PREFIX,
    AttemptResult,
    Outcome,
    combine_attempts,
    compute_overall_verdict,
    was_cut_short,
)

_COMPLETED_OUTCOMES = {*GREEN_OUTCOMES, Outcome.FLAKY}


@dataclass(frozen=True)
class Judgement(Generic[ResultT]):
    """The tests with their final outcomes, without the skips that another run has answered."""

    tests: list[ResultT]
    answers: list[RequirementAnswer]

    @property
    def verdict(self) -> Outcome:
        return compute_overall_verdict(test.outcome for test in self.tests)


def judge(account: Account[ResultT]) -> Judgement[ResultT]:
    """Judge an account. The result does not depend on how its tests were divided into runs and attempts."""
    scope = account.scope
    tests = [test for test in account.tests if test.identity.name not in scope.derived_entry_names]
    indexes_by_identity: dict[Identity, list[int]] = defaultdict(list)
    for index, test in enumerate(tests):
        indexes_by_identity[test.identity].append(index)
    judged: dict[int, ResultT] = {}
    showings = []
    for identity, indexes in indexes_by_identity.items():
        results, own_showings = _judge_test({index: tests[index] for index in indexes}, scope)
        judged |= results
        showings += [] if identity.name in ENTRY_NAMES else own_showings
    showings += [
        Showing(test.identity, test.tags, RequirementState.NOT_RUN, "not in this run")
        for test in scope.left_out
        if test.identity not in indexes_by_identity
    ]
    judgement = Judgement(
        [judged[index] for index in sorted(judged)], answer_requirements(scope.requirements, showings)
    )
    # A run with a failure needs no further reason, and a rerun may still complete its requirements.
    is_complete = not account.is_part and judgement.verdict in _COMPLETED_OUTCOMES
    if is_complete and (message := describe_open_requirements(judgement.answers)):
        judgement.tests.append(type(tests[0]).make_entry(account.suite, REQUIREMENTS_NAME, message))
    return judgement


def _judge_test(results: dict[int, ResultT], scope: Scope) -> tuple[dict[int, ResultT], list[Showing]]:
    """Judge all results of one test."""
    first = next(iter(results.values()))
    rows_by_line = list_rows_by_line(scope.known_failures, first.identity, first.suite)
    used_lines: set[KnownFailure] = set()
    failed_indexes = set()
    for index, result in results.items():
        attempts, lines = _excuse_attempts(result, rows_by_line)
        tickets = tuple(dict.fromkeys(line.ticket for line in lines))
        results[index] = replace(result, outcome=combine_attempts(attempts), tickets=tickets)
        used_lines.update(lines)
        if any(attempt.outcome in {Outcome.FAILED, Outcome.FLAKY} for attempt in attempts):
            failed_indexes.add(index)
    results = _answer_gaps(results)
    completed = {index: result for index, result in results.items() if result.outcome in _COMPLETED_OUTCOMES}
    if stale := [line for line in rows_by_line if _is_stale(line, rows_by_line, used_lines, completed.values())]:
        index = max(completed)
        message = "\n".join(f"{STALE_LINE_PREFIX}: {line.test} ({line.ticket}); remove {line.place}" for line in stale)
        results[index] = replace(results[index], outcome=Outcome.FAILED, message=message, tickets=())
    return results, [_show(result, has_failed=index in failed_indexes) for index, result in results.items()]


def _excuse_attempts(
    result: TestResult, rows_by_line: dict[KnownFailure, str]
) -> tuple[list[AttemptResult], list[KnownFailure]]:
    attempts, used = [], []
    for attempt in result.attempts or [result]:
        outcome = attempt.outcome
        if outcome in {Outcome.FAILED, Outcome.KNOWN}:  # the run may have had another list
            outcome, lines = excuse(attempt.message, rows_by_line)
            used += lines
        attempts.append(AttemptResult(outcome, attempt.message))
    return attempts, used


def _answer_gaps(results: dict[int, ResultT]) -> dict[int, ResultT]:
    """Drop the skips, the rows not run and the missing checks of one run that another run has made up for."""
    answered = {}
    for index, result in results.items():
        others = [other for other in results.values() if other.run != result.run and not _is_gap(other)]
        whole = [other for other in others if other.outcome in _COMPLETED_OUTCOMES and not other.not_checked]
        if others and _is_gap(result):
            continue
        open_rows = tuple(
            row
            for row in result.rows_not_run
            if all(get_row_cells(row) in map(get_row_cells, other.rows_not_run) for other in whole)
        )
        is_checked = any(
            {*map(get_row_cells, other.rows_not_run)} <= {*map(get_row_cells, result.rows_not_run)} for other in whole
        )
        answered[index] = replace(result, rows_not_run=open_rows, not_checked=() if is_checked else result.not_checked)
    return answered


def _is_gap(result: TestResult) -> bool:
    """Return whether a test was not run. One that failed and was then called skipped was run."""
    attempts = result.attempts or [result]
    if any(SKIPPED_FAILURE_PATTERN.match(attempt.message) for attempt in attempts):
        return False
    return result.outcome is Outcome.SKIPPED or all(map(was_cut_short, attempts))


def _is_stale(
    line: KnownFailure, rows_by_line: dict[KnownFailure, str], used: set[KnownFailure], results: Iterable[TestResult]
) -> bool:
    """Return whether all that a line names has run without a known failure. Lines for one row are alternatives."""
    row = rows_by_line[line]
    if any(not row or rows_by_line[other] == row for other in used):
        return False
    return any(
        not result.not_checked
        and (not result.identity.row or is_row_selected([row], result.identity.row))
        and not any(is_row_selected([get_row_cells(other)], row) for other in result.rows_not_run)
        for result in results
    )


def _show(result: TestResult, *, has_failed: bool) -> Showing:
    if has_failed or result.outcome is Outcome.FAILED:
        state, text = RequirementState.FAILED, result.outcome.value
    elif result.outcome not in _COMPLETED_OUTCOMES:
        state, text = RequirementState.NOT_RUN, result.outcome.value
    elif result.not_checked or result.rows_not_run:
        state, text = RequirementState.NOT_RUN, f"{result.outcome.value} only in part"
    elif result.outcome is Outcome.KNOWN:
        state, text = RequirementState.ACCEPTED, f"known failure {', '.join(result.tickets)}"
    else:
        state, text = RequirementState.PASSED, Outcome.PASSED.value
    return Showing(result.identity, tuple(result.tags), state, text)


def list_objections(tests: Sequence[TestResult]) -> dict[str, str]:
    """Return the failures that only the judgement has found, by the name of the entry that shows them to Robot."""
    stale = [test.message for test in tests if test.message.startswith(STALE_LINE_PREFIX)]
    objections = {test.identity.name: test.message for test in tests if test.identity.name == REQUIREMENTS_NAME}
    return objections | ({STALE_LINES_NAME: "\n".join(stale)} if stale else {})
