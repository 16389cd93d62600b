"""Decide from a workload's request history whether each promise held, was broken, or was not shown."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from sage_apps.judge import checks, recovery, writes
from sage_apps.judge.checks import Violation, format_violation
from sage_apps.judge.cut_answers import shorten_row
from sage_apps.judge.evidence import describe_unrecorded_fault, list_unchecked
from sage_apps.judge.figures import compute_workload_statistics
from sage_apps.judge.history import History, RequestOutcome
from sage_apps.judge.promise import BE_RIGHT_PHRASE, Promise
from sage_apps.judge.promise_results import (
    PromiseResult,
    describe_broken_promises,
    raise_unless_held,
    select_results,
)
from sage_harness.vocabulary.faults import get_traits
from sage_lab.faults import Kills
from sage_results.recording.row_messages import LATENCY_PREFIX
from sage_results.recording.row_result import PromiseState
from sage_results.recording.work import WorkloadStatistics

MAX_REPORTED_VIOLATIONS = 3
MEET_THE_FAULT_PHRASE = "meet the fault"
KEEP_RUNNING_PHRASE, PASS_CHECKS_PHRASE, REPLICAS_RETURN_PHRASE = "keep running", "pass the checks", "replicas return"
GRAVEST_PHRASES = (
    *writes.WRITE_PROMISE_PHRASES,
    KEEP_RUNNING_PHRASE,
    BE_RIGHT_PHRASE,
    PASS_CHECKS_PHRASE,
    recovery.ANSWER_AGAIN_PHRASE,
    REPLICAS_RETURN_PHRASE,
)
"""The promises whose failure lasts, gravest first. All others follow in the order of the row."""


@dataclass(frozen=True)
class _Check:
    """The raw findings for one promise. Without ``counts``, a promise is reported only if it did not hold."""

    phrase: str
    violations: Sequence[Violation]
    counts: str = ""
    missing_evidence: str = ""


@dataclass(frozen=True)
class WorkloadEvaluation:
    """The result of checking a workload's request history. Results and violations are listed gravest first."""

    history: History
    workload_stats: list[WorkloadStatistics]
    violations: list[Violation]
    results: list[PromiseResult]

    @property
    def inconclusive_reason(self) -> str:
        """The reason why the first promise was not shown, or an empty string if there is no such promise."""
        return next((result.summary for result in select_results(self.results, PromiseState.NOT_SHOWN)), "")

    @property
    def unchecked(self) -> list[str]:
        """The checks that always apply, but for which the history has no evidence."""
        return list_unchecked(self.history)

    def raise_unless_passed(self, *advice: str) -> None:
        """Raise AssertionError if a promise was broken, or InconclusiveError if one was not shown.

        ``advice`` is appended to the failure message.
        """
        raise_unless_held(self.results, *advice, details=self._format_reproducer(), figures=self.format_latency())

    def format_summary(self) -> str:
        """Return a one-line summary with the verdict and each workload's request counts."""
        broken_count = len(select_results(self.results, PromiseState.BROKEN))
        verdict = f"{broken_count} promises broken" if broken_count else self.inconclusive_reason or "as it should"
        workload_summaries = (
            f"{stats.name} {stats.answered} of {stats.asked} answered, longest wait {stats.stall:.1f} s"
            for stats in self.workload_stats
        )
        return "; ".join([verdict, *workload_summaries, *(f"not checked: {text}" for text in self.unchecked)])

    def format_violations(self) -> str:
        """Describe every broken promise with its evidence, or return an empty string if there is none."""
        return describe_broken_promises(self.results) + self._format_reproducer() if self.violations else ""

    def format_latency(self) -> str:
        """Return a line for each workload that compares its latency with that without faults."""
        return "".join(
            f"\n{LATENCY_PREFIX}{f'{stats.name}: ' * (len(self.workload_stats) > 1)}{stats.latency}"
            + (f"; without faults {stats.baseline_latency}" if stats.baseline_latency else "")
            for stats in self.workload_stats
            if stats.latency
        )

    def _format_reproducer(self) -> str:
        row = self.history.reproducing_test_row
        return f"\nto reproduce it:\n    {row}" if row else ""


def evaluate_history(history: History) -> WorkloadEvaluation:
    """Check a request history against the promises that always apply and those that the test specified."""
    workload_stats = [compute_workload_statistics(history, workload_name) for workload_name in history.start_times]
    for fault in history.faults:
        if get_traits(fault.kind).kills is Kills.NODE and "head" in fault.targets and not history.http_workload_names:
            reason = f"'{fault.kind}' on the head ended the workload's own driver, which runs there; target a worker"
            result = PromiseResult(MEET_THE_FAULT_PHRASE, PromiseState.NOT_SHOWN, reason)
            return WorkloadEvaluation(history, workload_stats, [], [result])
    all_checks = sorted(
        _run_checks(history, workload_stats),
        key=lambda check: (*GRAVEST_PHRASES, check.phrase).index(check.phrase),
    )
    example_count = MAX_REPORTED_VIOLATIONS if sum(bool(check.violations) for check in all_checks) == 1 else 1
    results = [
        _decide(check, history, example_count)
        for check in all_checks
        if check.violations or check.counts or check.missing_evidence
    ]
    reason = _describe_workload_without_answers(history) or _describe_fault_that_missed_workload(history)
    if reason := reason or describe_unrecorded_fault(history):
        # A promise that met no fault has not held under one.
        untested = PromiseResult(MEET_THE_FAULT_PHRASE, PromiseState.NOT_SHOWN, reason)
        results = [untested, *(result for result in results if result.state is not PromiseState.HELD)]
    violations = [violation for check in all_checks for violation in check.violations]
    return WorkloadEvaluation(history, workload_stats, violations, results)


def _run_checks(history: History, workload_stats: Sequence[WorkloadStatistics]) -> Iterator[_Check]:
    promises = list(dict.fromkeys(map(Promise.parse, history.promise_phrases)))
    for promise in promises:
        own_history, own_stats = history, workload_stats
        if promise.request_name:
            requests = tuple(request for request in history.requests if request.recipient == promise.request_name)
            own_history = replace(history, requests=requests)
            own_stats = [compute_workload_statistics(own_history, name) for name in history.start_times]
        yield _Check(
            promise.phrase,
            promise.find_violations(own_history, own_stats) or _find_violations_of_short_row(promise, own_history),
            promise.describe_counts(own_history, own_stats),
            promise.get_unverifiable_reason(own_history),
        )
    if (be_right := Promise(BE_RIGHT_PHRASE)) not in promises:
        counts = "" if be_right.get_unverifiable_reason(history) else be_right.describe_counts(history, workload_stats)
        yield _Check(BE_RIGHT_PHRASE, be_right.find_violations(history, workload_stats), counts)
    if all(promise.max_replica_recovery_time is None for promise in promises):
        yield _Check(REPLICAS_RETURN_PHRASE, list(checks.find_missing_replicas(history)))
    yield _Check(KEEP_RUNNING_PHRASE, list(checks.find_early_exits(history)))
    yield _Check(PASS_CHECKS_PHRASE, list(checks.find_reported_check_failures(history)))
    if history.http_workload_names:
        violations = list(recovery.find_lasting_failures(history))
        yield _Check(recovery.ANSWER_AGAIN_PHRASE, violations, recovery.describe_recovery(history))


def _find_violations_of_short_row(promise: Promise, history: History) -> list[Violation]:
    """Check a promise about a share of the requests without the traffic that was added for cut answers."""
    if not promise.percent or not (short := shorten_row(history)):
        return []
    stats = [compute_workload_statistics(short, name) for name in short.start_times]
    return [
        replace(violation, message=f"until it had recovered, and apart from cut answers, {violation.message}")
        for violation in promise.find_violations(short, stats)
    ]


def _decide(check: _Check, history: History, example_count: int) -> PromiseResult:
    violations = check.violations
    if not violations:
        state = PromiseState.NOT_SHOWN if check.missing_evidence else PromiseState.HELD
        return PromiseResult(check.phrase, state, check.missing_evidence or check.counts)
    is_per_request = bool(check.counts) and all(one.requests and not one.stall for one in violations)
    examples = violations[: example_count if is_per_request else MAX_REPORTED_VIOLATIONS]
    evidence = [format_violation(violation, history) for violation in examples]
    if omitted_count := len(violations) - len(examples):
        evidence.append(f"and {omitted_count} more like these")
    first_lines = (violation.message.partition("\n")[0].removesuffix(":") for violation in examples)
    return PromiseResult(
        check.phrase,
        PromiseState.BROKEN,
        check.counts if is_per_request else "; ".join(first_lines),
        "\n".join(evidence),
        tuple(violation.advice for violation in violations if violation.advice),
        all(violation.is_time_limit_violation for violation in violations),
    )


def _describe_workload_without_answers(history: History) -> str:
    """Return a message about the first workload that got no answers, or an empty string if there is none."""
    for workload_name in history.start_times:
        requests = history.get_requests(workload_name)
        if not any(request.outcome is RequestOutcome.ANSWERED for request in requests):
            cause = next(
                (f": {request.error_type} {request.error_message}" for request in requests if request.error_type), ""
            )
            return f"none of the {len(requests)} requests of {workload_name} was answered{cause}".strip()
    return ""


def _describe_fault_that_missed_workload(history: History) -> str:
    """Return a message if an injected fault could not have affected the workload, or else an empty string.

    For example, the fault may have hit a node that the workload had not used.
    """
    for fault in history.faults:
        if not any(checks.did_request_meet_fault(request, fault) for request in history.requests):
            return f"no request ran while '{fault.kind}' lasted"
        if fault.injected > history.upgrade_end_time:
            return f"the upgrade had ended before '{fault.kind}' was injected; choose an earlier moment with when="
        if not _find_nodes_used_by_workload(history, fault.injected) & set(fault.targets):
            return f"nothing of the work ran on {', '.join(fault.targets)} before '{fault.kind}' was injected there"
    return history.idle_target_message


def _find_nodes_used_by_workload(history: History, cutoff_time: float) -> set[str]:
    """Return the nodes that had run part of the workload by ``cutoff_time``.

    The head is always included, because it runs the workload's driver.
    """
    return {
        "head",
        *(
            execution.node
            for request in history.requests
            for execution in request.executions
            if execution.started_at <= cutoff_time
        ),
        *(node for node, timestamp in history.node_activity_times if timestamp <= cutoff_time),
        *(lifetime.node for lifetime in history.actor_lifetimes if lifetime.first_heartbeat_at <= cutoff_time),
    }
