"""Formats times, node states and fault timings for the report."""

from __future__ import annotations

from datetime import datetime

from sage_results.recording.figures import RUNNING_STATE, BudgetVerdict, FaultTimings, NodeTimings
from sage_results.recording.recording import UNSUPERVISED_STATE


def format_seconds(seconds: float | None) -> str:
    """Format a number of seconds, such as "0.05 s" or "12.3 s". Return a dash for None."""
    if seconds is None:
        return "\N{EN DASH}"
    return f"{seconds:.2f} s" if seconds < 10 else f"{seconds:.1f} s"  # noqa: PLR2004


def format_elapsed_seconds(timestamp: float, start_time: float) -> str:
    """Format the seconds from ``start_time`` to ``timestamp``, such as "12.3 s". Both must use the same clock."""
    return f"{timestamp - start_time:z.1f} s"


def format_state(state: str) -> str:
    """Format a node state for display by replacing underscores with spaces, as in "cut off"."""
    return state.replace("_", " ")


def format_timestamp(text: str) -> str:
    """Format an ISO 8601 time as "2026-01-31 09:05 UTC". Other text is returned unchanged."""
    try:
        return f"{datetime.fromisoformat(text):%Y-%m-%d %H:%M %Z}".strip()
    except ValueError:
        return text


def format_duration(seconds: float) -> str:
    """Format a duration: "0.4 s", "42 s", "14:19 min"."""
    if seconds < 60:  # noqa: PLR2004
        return f"{seconds:.1f} s" if seconds < 10 else f"{seconds:.0f} s"  # noqa: PLR2004
    return f"{int(seconds) // 60}:{int(seconds) % 60:02d} min"


def format_detection_time(fault_timings: FaultTimings) -> str:
    """Format the time that it took to detect a fault. If the fault was not detected, return the reason instead."""
    if fault_timings.noticed is not None:
        return format_seconds(fault_timings.noticed)
    return (
        "; ".join(
            dict.fromkeys(
                _explain_undetected_fault(fault_timings, node_timings) for node_timings in fault_timings.nodes.values()
            )
        )
        or "no target"
    )


def format_repair_time(fault_timings: FaultTimings) -> str:
    """Format the time from the end of a fault until recovery. If the nodes did not recover, describe what happened."""
    if fault_timings.repaired_after is not None:
        return format_seconds(fault_timings.repaired_after)
    if fault_timings.quarantined is not None:
        return f"quarantined after {format_seconds(fault_timings.quarantined)}"
    is_repair_expected = fault_timings.noticed is not None or fault_timings.repaired_limit is not None
    return f"not repaired in {format_seconds(fault_timings.watched)}" if is_repair_expected else format_seconds(None)


def describe_fault_verdict(fault_timings: FaultTimings) -> tuple[str, bool]:
    """Describe how well the cluster handled a fault, as a (label, ok) pair.

    ``ok`` is false for three labels: "no effect", "too late" (detection or repair exceeded its time limit) and "failed"
    (the test row that injected the fault failed).

    Otherwise ``ok`` is true. The label is then "in time", or empty if the test set no time limits.
    """
    if fault_timings.fault.ineffective:
        return "no effect", False
    if BudgetVerdict.OVER_BUDGET in {fault_timings.noticed_kept, fault_timings.repaired_kept}:
        return "too late", False
    if fault_timings.row_failed:
        return "failed", False
    return ("in time" if fault_timings.fault.limits else ""), True


def _explain_undetected_fault(fault_timings: FaultTimings, node_timings: NodeTimings) -> str:
    if fault_timings.fault.ineffective:
        return "did not take effect"
    if node_timings.before == UNSUPERVISED_STATE:
        return "no supervisor ran"
    if node_timings.before != RUNNING_STATE:
        return f"was {node_timings.before} already"
    if fault_timings.noticed_limit is None:
        return f"no alarm in {format_seconds(fault_timings.watched)}"
    return f"not detected in {format_seconds(fault_timings.watched)}"
