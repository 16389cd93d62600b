"""Find lost and duplicated writes in a service's request history."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from sage_apps.judge.checks import MAX_LISTED_REQUESTS, Violation, did_request_meet_fault
from sage_apps.judge.history import History, WriteRecord

LOSE_NO_WRITE_PHRASE, DUPLICATE_NO_WRITE_PHRASE = "lose no write", "duplicate no write"
SHOW_NO_DUPLICATE_PHRASE = "show no duplicate"
"""Like ``duplicate no write``, but it is not checked if no read can show duplicates."""
WRITE_PROMISE_PHRASES = (LOSE_NO_WRITE_PHRASE, DUPLICATE_NO_WRITE_PHRASE, SHOW_NO_DUPLICATE_PHRASE)
DUPLICATE_READ_BACK_ADVICE = "read back a list, or a search for {{unique}}, that has one record per write"
DOUBT_ADVICE = "if that is harmless, let read_back= return only what the write must store"
DURABILITY_ADVICE = "acknowledge a write only after it is committed to durable storage"
IDEMPOTENCY_ADVICE = (
    "make the write idempotent, for example with a unique key: an attempt that timed out may have succeeded"
)


def find_lost_writes(history: History) -> Iterator[Violation]:
    """Check that every acknowledged write can be read back. Failed and timed-out writes are not checked."""
    acknowledged_writes = [write for write in history.writes if write.is_acknowledged]
    if missing_writes := [write for write in acknowledged_writes if write.copy_count == 0]:
        heading = f"lost {len(missing_writes)} of {len(acknowledged_writes)} acknowledged writes"
        yield Violation(_format_writes(heading, missing_writes, history), advice=DURABILITY_ADVICE)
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
        yield Violation(_format_writes(heading, duplicates, history), advice=IDEMPOTENCY_ADVICE)


def explain_why_unverifiable(history: History, phrase: str) -> str:
    """Return the reason why a promise about writes cannot be verified, or an empty string if it can."""
    if not any(write.is_acknowledged for write in history.writes):
        return "applies to no acknowledged write: give a service's request read_back=, or a higher weight"
    for write in history.writes:
        if write.copy_count is None and (phrase != LOSE_NO_WRITE_PHRASE or write.is_acknowledged):
            return f"cannot be checked: reading a write back ended with {write.error}"
    is_about_loss = phrase == LOSE_NO_WRITE_PHRASE
    doubts = [write.loss_doubt if is_about_loss else write.duplicate_doubt for write in history.writes]
    if doubts := list(dict.fromkeys(filter(None, doubts))):
        others = f", and {len(doubts) - 1} more differ" * (len(doubts) > 1)
        return f"is in doubt: {doubts[0]}{others}; {DOUBT_ADVICE}"
    blind_spot = next((write.duplicate_blind_spot for write in history.writes if write.duplicate_blind_spot), "")
    if phrase == DUPLICATE_NO_WRITE_PHRASE and blind_spot:
        return f"cannot be checked: {blind_spot}; {DUPLICATE_READ_BACK_ADVICE}"
    return _describe_untested_fault(history, is_about_loss=is_about_loss)


def _describe_untested_fault(history: History, *, is_about_loss: bool) -> str:
    sent_writes = [*(write.request for write in history.writes), *(one for one in history.requests if one.is_write)]
    for fault in history.faults:
        if not any(did_request_meet_fault(request, fault) for request in sent_writes):
            return f"was not tested: no write ran while '{fault.kind}' lasted; give writes a higher weight or rate="
    if is_about_loss and history.fault_that_kept_unsynced_writes and not history.keeps_writes_in_replicas:
        return (
            f"cannot be shown for {history.fault_that_kept_unsynced_writes}: a container keeps writes that were not "
            "synced; use virtual machines, or promise it under a fault that only kills the store's process"
        )
    return ""


def _find_duplicate_blind_spot(history: History) -> str:
    """Return why no write's duplicate would have been seen, or an empty string if some would have been."""
    blind_spots = [write.duplicate_blind_spot for write in history.writes]
    return blind_spots[0] if blind_spots and all(blind_spots) else ""


def describe_unchecked_duplicates(history: History) -> str:
    """Return why the history's promise ``show no duplicate`` was not checked, or an empty string."""
    blind_spot = _find_duplicate_blind_spot(history) if SHOW_NO_DUPLICATE_PHRASE in history.promise_phrases else ""
    return blind_spot and f"duplicated writes, because {blind_spot}; {DUPLICATE_READ_BACK_ADVICE}"


def describe_stored_writes(history: History) -> str:
    """Describe the reads that show that no write was lost."""
    if history.keeps_writes_in_replicas:
        return f"{summarize_writes(history.writes)}, but they live only as long as their replicas"
    is_read_anew = any(write.was_read_by_new_replicas for write in history.writes)
    return summarize_writes(history.writes, " (also by new replicas)" * is_read_anew)


def describe_single_copies(history: History) -> str:
    """Describe the reads that show that no write was duplicated. Return an empty string if no read can."""
    if _find_duplicate_blind_spot(history):
        return ""
    visible_count = sum(not write.duplicate_blind_spot for write in history.writes)
    unseen_count = len(history.writes) - visible_count
    return f"none of {visible_count} writes stored twice" + f"; {unseen_count} more cannot show it" * bool(unseen_count)


def summarize_writes(writes: Sequence[WriteRecord], read_note: str = "") -> str:
    copies_per_write = [write.copy_count for write in writes if write.is_acknowledged]
    unacknowledged_stored_flags = [bool(write.copy_count) for write in writes if not write.is_acknowledged]
    text = f"{sum(map(bool, copies_per_write))} of {len(copies_per_write)} acknowledged writes read back{read_note}"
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
    if write.copy_count == 0 and write.was_read_by_new_replicas:
        copies_note = ", unknown to new replicas"
    return (
        f"{request.id}, value {write.unique_value}: sent {send_time_text}, "
        f"{outcome} in {request.ended_at - request.sent_at:.2f} s{copies_note}"
    )
