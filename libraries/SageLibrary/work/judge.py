"""Check a workload's request history for violations, collect evidence for each one, and compute statistics."""

from __future__ import annotations

from dataclasses import dataclass

from sage_results.recording.findings import append_advice
from sage_results.recording.verdict import InconclusiveError, WrongResultError
from sage_results.recording.work import WorkloadStatistics
from SageLibrary.work.checks import INVARIANT_CHECKS, Violation, format_violation
from SageLibrary.work.figures import compute_workload_statistics
from SageLibrary.work.history import History, RequestOutcome
from SageLibrary.work.promise import Promise

MIN_ASSUMED_FAULT_SECONDS = 1.0
"""The minimum time for which a fault is assumed to affect a workload, even if the fault is instantaneous."""
MAX_REPORTED_VIOLATIONS = 3
NODE_KILLING_FAULTS = {"power cut", "reboot", "reset", "kernel panic"}
"""The faults that kill every process on a node."""


@dataclass(frozen=True)
class WorkloadEvaluation:
    """The result of checking a workload's request history.

    If the run was inconclusive, ``inconclusive_reason`` gives the reason.
    """

    history: History
    workload_stats: list[WorkloadStatistics]
    violations: list[Violation]
    inconclusive_reason: str

    def raise_unless_passed(self, *advice: str) -> None:
        """Raise AssertionError if any check failed, or InconclusiveError if the run tested nothing.

        ``advice`` is appended to the failure message.
        """
        message = append_advice(self.format_violations(), *advice)
        if any(not violation.is_time_limit_violation for violation in self.violations):
            raise WrongResultError(message)
        if self.violations:
            raise AssertionError(message)
        if self.inconclusive_reason:
            raise InconclusiveError(self.inconclusive_reason)

    def format_summary(self) -> str:
        """Return a one-line summary with the verdict and each workload's request counts."""
        verdict = (
            f"{len(self.violations)} promises broken" if self.violations else self.inconclusive_reason or "as it should"
        )
        workload_summaries = (
            f"{stats.name} {stats.answered} of {stats.asked} answered, longest wait {stats.stall:.1f} s"
            for stats in self.workload_stats
        )
        return "; ".join([verdict, *workload_summaries])

    def format_violations(self) -> str:
        """Describe the first few violations with their evidence."""
        violation_descriptions = [
            format_violation(violation, self.history) for violation in self.violations[:MAX_REPORTED_VIOLATIONS]
        ]
        omitted_count = len(self.violations) - MAX_REPORTED_VIOLATIONS
        reproducing_test_row = self.history.reproducing_test_row if self.violations else ""
        return "\n".join(
            [
                *violation_descriptions,
                *([f"and {omitted_count} more like these"] if omitted_count > 0 else []),
                *([f"to reproduce it:\n    {reproducing_test_row}"] if reproducing_test_row else []),
            ]
        )


def evaluate_history(history: History) -> WorkloadEvaluation:
    """Check a request history against the built-in invariants and the requirements that the test specified."""
    workload_stats = [compute_workload_statistics(history, workload_name) for workload_name in history.start_times]
    for fault in history.faults:
        if fault.kind in NODE_KILLING_FAULTS and "head" in fault.targets:
            reason = f"'{fault.kind}' on the head ended the workload's own driver, which runs there; target a worker"
            return WorkloadEvaluation(history, workload_stats, [], reason)
    violations = [violation for check in INVARIANT_CHECKS for violation in check(history)]
    promises = [Promise.parse(text) for text in history.promise_phrases]
    for promise in promises:
        violations += promise.find_violations(history, workload_stats)
    inconclusive_reasons = [
        _describe_workload_without_answers(history),
        _describe_fault_that_missed_workload(history),
        *(promise.get_unverifiable_reason(history) for promise in promises),
    ]
    return WorkloadEvaluation(history, workload_stats, violations, next(filter(None, inconclusive_reasons), ""))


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
        fault_end_time = max(fault.healed or fault.injected, fault.injected + MIN_ASSUMED_FAULT_SECONDS)
        if not any(
            request.sent_at <= fault_end_time and request.ended_at >= fault.injected for request in history.requests
        ):
            return f"no request ran while '{fault.kind}' lasted"
        if fault.injected > history.upgrade_end_time:
            return f"the upgrade had ended before '{fault.kind}' was injected; choose an earlier moment with when="
        if not _find_nodes_used_by_workload(history, fault.injected) & set(fault.targets):
            return f"nothing of the work ran on {', '.join(fault.targets)} before '{fault.kind}' was injected there"
    return ""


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
