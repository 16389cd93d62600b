"""Name the evidence that a history lacks, so that a check without evidence never counts as passed."""

from __future__ import annotations

from sage_apps.judge.checks import is_answered_by_counter_actor
from sage_apps.judge.history import History, RequestOutcome
from sage_harness.vocabulary.faults import NO_FAULT


def describe_unrecorded_fault(history: History) -> str:
    """Return a message if the history's row has a fault, but no fault was recorded. Otherwise return ""."""
    fault = history.reproducing_test_row.partition("    ")[0]
    return f"the lab has no record of '{fault}'" if fault not in {"", NO_FAULT} and not history.faults else ""


def list_unchecked(history: History) -> list[str]:
    """Return the checks that no promise has to ask for, and that had no evidence."""
    if not history.was_disturbed:
        return []
    answered = [request for request in history.requests if request.outcome is RequestOutcome.ANSWERED]
    if history.http_workload_names:
        is_missing = {
            "the return of the replicas": history.replicas_restored_at is None,
            "the answers after the traffic": history.final_check is None,
            "the answers against those without faults": not history.baseline_latencies,
        }
    else:
        is_missing = {
            "how often and where requests ran": not any(request.executions for request in history.requests),
            "whether an actor ran twice at once": not history.actor_lifetimes
            and any(map(is_answered_by_counter_actor, answered)),
        }
    return [text for text, has_no_evidence in is_missing.items() if has_no_evidence]
