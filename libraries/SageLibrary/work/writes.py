"""Find lost and duplicated writes in a service's request history."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from sage_results.recording.findings import append_advice
from SageLibrary.work.checks import MAX_LISTED_REQUESTS, Violation
from SageLibrary.work.history import History, WriteRecord

LOSE_NO_WRITE_PHRASE, DUPLICATE_NO_WRITE_PHRASE = "lose no write", "duplicate no write"
WRITE_PROMISE_PHRASES = (LOSE_NO_WRITE_PHRASE, DUPLICATE_NO_WRITE_PHRASE)
DURABILITY_ADVICE = "acknowledge a write only after it is committed to durable storage"
IDEMPOTENCY_ADVICE = (
    "make the write idempotent, for example with a unique key: an attempt that timed out may have succeeded"
)


def find_lost_writes(history: History) -> Iterator[Violation]:
    """Check that every acknowledged write can be read back. Failed and timed-out writes are not checked."""
    acknowledged_writes = [write for write in history.writes if write.is_acknowledged]
    if missing_writes := [write for write in acknowledged_writes if write.copy_count == 0]:
        heading = f"lost {len(missing_writes)} of {len(acknowledged_writes)} acknowledged writes"
        yield Violation(append_advice(_format_writes(heading, missing_writes, history), DURABILITY_ADVICE))
    if writes_with_read_errors := [write for write in acknowledged_writes if write.copy_count is None]:
        heading = (
            f"could not read {len(writes_with_read_errors)} of {len(acknowledged_writes)} "
            f"acknowledged writes ({writes_with_read_errors[0].error})"
        )
        yield Violation(_format_writes(heading, writes_with_read_errors, history))


def find_duplicate_writes(history: History) -> Iterator[Violation]:
    """Yield a violation for each write that is stored twice, whether or not it was acknowledged."""
    if duplicates := [write for write in history.writes if (write.copy_count or 0) > 1]:
        heading = f"duplicated {len(duplicates)} of {len(history.writes)} writes"
        yield Violation(append_advice(_format_writes(heading, duplicates, history), IDEMPOTENCY_ADVICE))


def explain_why_unverifiable(history: History) -> str:
    """Return the reason why the writes in a history cannot be verified, or an empty string if they can."""
    if not any(write.is_acknowledged for write in history.writes):
        return "applies to no acknowledged write: give a service's request read_back=, or a higher weight"
    read_back_errors = (write.error for write in history.writes if write.copy_count is None)
    return next((f"cannot be checked: reading a write back ended with {error}" for error in read_back_errors), "")


def summarize_writes(writes: Sequence[WriteRecord]) -> str:
    copies_per_write = [write.copy_count for write in writes if write.is_acknowledged]
    unacknowledged_stored_flags = [bool(write.copy_count) for write in writes if not write.is_acknowledged]
    text = f"{sum(map(bool, copies_per_write))} of {len(copies_per_write)} acknowledged writes read back"
    return text + (
        f", and {sum(unacknowledged_stored_flags)} of {len(unacknowledged_stored_flags)} unacknowledged ones stored"
        if unacknowledged_stored_flags
        else ""
    )


def _format_writes(heading: str, writes: Sequence[WriteRecord], history: History) -> str:
    """Format a list of writes for a failure message.

    A long list is cut to its first and last few entries, which show when the problem began and ended.
    """
    lines = [_describe_write(write, history) for write in writes]
    if len(lines) > MAX_LISTED_REQUESTS:
        lines[MAX_LISTED_REQUESTS // 2 : -MAX_LISTED_REQUESTS // 2] = [
            f"{len(lines) - MAX_LISTED_REQUESTS} more, listed under 'every request' in the log"
        ]
    faults_text = " and ".join(f"'{fault.kind}' on {', '.join(fault.targets)}" for fault in history.faults)
    return "\n  ".join([f"{heading} under {faults_text}:" if faults_text else f"{heading}:", *lines])


def _describe_write(write: WriteRecord, history: History) -> str:
    request = write.request
    if history.faults:
        reference_time, reference_event_text = min(fault.injected for fault in history.faults), "the fault began"
    else:
        reference_time, reference_event_text = history.start_times[request.workload_name], "the traffic began"
    before_or_after = "before" if request.sent_at < reference_time else "after"
    send_time_text = f"{abs(request.sent_at - reference_time):.2f} s {before_or_after} {reference_event_text}"
    outcome = "acknowledged" if write.is_acknowledged else f"failed with {request.error_type}"
    copies_note = f", stored {write.copy_count} times" if write.copy_count else ""
    return (
        f"{request.id}, value {write.unique_value}: sent {send_time_text}, "
        f"{outcome} in {request.ended_at - request.sent_at:.2f} s{copies_note}"
    )
