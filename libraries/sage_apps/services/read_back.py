"""Read back the values that were written to a service, and count how many times each was stored."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from http import HTTPStatus
from itertools import chain
from operator import attrgetter

from sage_apps.judge.history import READ_BACK_EVENT
from sage_apps.services.balancer import Balancer
from sage_apps.services.oddities import NormalWrite, find_oddities
from sage_apps.services.placeholders import RESPONSE_PLACEHOLDER_PREFIX, find_placeholder_names
from sage_apps.services.probe import Probe, Response
from sage_apps.services.records import Mention, RecordFormat, find_mentions
from sage_apps.services.request_template import (
    RequestTemplate,
    fill_path_placeholders,
    generate_unique_value,
)
from sage_cli.waiting import Deadline, poll, wait_while
from sage_harness.redaction import redact
from sage_harness.waiting import scale_seconds
from sage_results.recording.advice import append_advice
from sage_results.recording.events import Event
from sage_results.recording.verdict import ApplicationError

READ_BACK_TIMEOUT_SECONDS = 10.0
"""How long to wait for an acknowledged write to become readable."""
READ_BACK_INTERVAL_SECONDS = 1.0
READER_THREAD_COUNT = 4
MIN_TRIAL_WRITES, TRIAL_WRITES_PER_DATA_ROW, MAX_TRIAL_WRITES = 6, 3, 30
MAX_TRIAL_SECONDS = 5.0
"""After this time, no further trial write of a template is sent."""
READ_BY_ID_BLIND_SPOT = "read_back= returns only the record in the response"
GROWTH_BLIND_SPOT = "an old write gained another kind of record during the row, which may be a copy"
NOT_FOUND_STATUSES = (HTTPStatus.NOT_FOUND, HTTPStatus.GONE)


@dataclass(frozen=True)
class SentWrite:
    """A write request that was sent to a service, together with the response."""

    request_label: str
    template: RequestTemplate
    probe: Probe
    response: Response

    @property
    def is_acknowledged(self) -> bool:
        return self.probe.is_fulfilled(self.response)


@dataclass
class _TrialWrite:
    """A write that was made without faults, the request that reads it, and its records."""

    write_request: Probe
    read_request: Probe
    record_format: RecordFormat
    records: NormalWrite
    is_settled: bool = False
    has_grown: bool = False
    """Whether the write has gained a kind of record since the last fault began: an event, or an altered copy."""
    copy_count: int = 1
    copy_count_before_fault: int = 1

    def reread(self, balancer: Balancer, *, is_before_fault: bool) -> None:
        response = self.read_request.send(balancer)
        if not _is_success_or_not_found(response):
            return
        mentions = _find_mentions_in(response, self.write_request.unique_value)
        old_format, self.record_format = self.record_format, self.record_format.settle(mentions)
        self.has_grown = not is_before_fault and (self.has_grown or self.record_format != old_format)
        records = self.record_format.select_records(mentions)
        self.records = replace(self.records, latest=records)
        self.copy_count = self.record_format.count_copies(mentions, _describe_data(self.write_request)) or 0
        if is_before_fault:
            self.copy_count_before_fault = self.copy_count
            if records and not self.is_settled:
                self.records, self.is_settled = replace(self.records, settled=records), True


class WriteVerifier:
    """Determines how many times a service stored each write, by reading the data back.

    Each write contains a unique value. Trial writes before any fault show how the answer to a read differs between a
    stored value and an unknown one, and what a whole record looks like.
    """

    def __init__(self, templates: Sequence[RequestTemplate], balancer: Balancer) -> None:
        """Send trial writes for each template, and read them back.

        Raises ApplicationError if the read cannot tell the written value from one that was never written.
        """
        self._trials = {template: _make_trial_writes(template, balancer) for template in templates}
        self._normal_oddities: set[tuple[RequestTemplate, bool, str]] = set()
        self.is_disturbed = False
        """Whether a fault may have touched the writes. While it is false, whatever looks odd is learned as normal."""

    def reread_trial_writes(self, balancer: Balancer) -> None:
        """Learn how the records of a write change as it ages. Those that appear before a fault are no duplicates."""
        for trial in chain.from_iterable(self._trials.values()):
            trial.reread(balancer, is_before_fault=not self.is_disturbed)

    def send_writes(self, balancer: Balancer) -> list[SentWrite]:
        """Send one write per template."""
        probes = {template: template.next_probe() for template in self._trials}
        return [SentWrite(one.unique_value, template, one, one.send(balancer)) for template, one in probes.items()]

    def verify(self, writes: Sequence[SentWrite], balancer: Balancer) -> list[Event]:
        """Read each written value back, and return events that record how many copies the service stored.

        The read request may need a field from the response to the write, such as a record ID. If a write failed and its
        response lacks that field, no event is returned for it.
        """
        self.reread_trial_writes(balancer)
        events_by_request_label: dict[str, Event] = {}
        pending_writes = list(writes)

        def needs_another_read(write: SentWrite) -> bool:
            details = events_by_request_label[write.request_label].details
            is_incomplete = not details["copies"] or any(not one.suggests_duplicate for one in details["oddities"])
            return details["copies"] is None or (write.is_acknowledged and is_incomplete)

        def read_back_pending_writes() -> list[SentWrite]:
            events_by_request_label.update(self._read_back_writes(pending_writes, balancer))
            pending_writes[:] = [
                write
                for write in pending_writes
                if write.request_label in events_by_request_label and needs_another_read(write)
            ]
            return pending_writes

        if read_back_pending_writes():
            wait_while(
                read_back_pending_writes,
                Deadline(scale_seconds(READ_BACK_TIMEOUT_SECONDS)),
                interval_seconds=scale_seconds(READ_BACK_INTERVAL_SECONDS),
            )
        if self._find_vanished_trial_writes():  # they may have become readable while the others were awaited
            self.reread_trial_writes(balancer)
        for write in writes:
            if event := events_by_request_label.get(write.request_label):
                self._turn_oddities_into_doubts(write, event)
        return list(events_by_request_label.values())

    def _find_vanished_trial_writes(self) -> list[_TrialWrite]:
        trials = chain.from_iterable(self._trials.values())
        return [trial for trial in trials if trial.copy_count_before_fault and not trial.copy_count]

    def _turn_oddities_into_doubts(self, write: SentWrite, event: Event) -> None:
        details = event.details
        for oddity in details.pop("oddities"):
            if not self.is_disturbed:
                self._normal_oddities.add((write.template, oddity.suggests_duplicate, oddity.subject))
            elif oddity.suggests_duplicate or write.is_acknowledged:
                key = "duplicate_doubt" if oddity.suggests_duplicate else "loss_doubt"
                details.setdefault(key, redact(f"the write {write.probe.unique_value} {oddity.description}"))
        if vanished := self._find_vanished_trial_writes():
            details["loss_doubt"] = (
                f"{len(vanished)} older writes, such as {vanished[0].write_request.unique_value}, "
                "were readable before the fault and are gone"
            )
        trials = chain.from_iterable(self._trials.values())
        if copied := [trial for trial in trials if trial.copy_count > max(1, trial.copy_count_before_fault)]:
            details["duplicate_doubt"] = (
                f"{len(copied)} older writes, such as {copied[0].write_request.unique_value}, "
                "have gained a copy since the fault"
            )

    def _read_back_writes(self, writes: Sequence[SentWrite], balancer: Balancer) -> dict[str, Event]:
        events_by_request_label: dict[str, Event] = {}
        # Group the writes by read request, so that a request that lists all records is sent only once.
        writes_by_read_request: dict[object, list[tuple[Probe, SentWrite]]] = defaultdict(list)
        for write in writes:
            if read_request := _build_read_request(write.probe, write.response):
                writes_by_read_request[read_request.call, *read_request.headers.items()].append((read_request, write))
            elif write.is_acknowledged:
                events_by_request_label[write.request_label] = self._make_read_back_event(
                    write, Response(0, "", "its response lacks the field to read by")
                )
        next_success_deadline, last_failed_response = Deadline(scale_seconds(READ_BACK_TIMEOUT_SECONDS)), None

        def read_back_write_group(group: list[tuple[Probe, SentWrite]]) -> None:
            nonlocal next_success_deadline, last_failed_response
            # If the service hangs, reuse the failed response instead of waiting for a timeout on every write.
            response = (
                last_failed_response
                if last_failed_response and next_success_deadline.has_expired()
                else group[0][0].send(balancer)
            )
            if _is_success_or_not_found(response):
                next_success_deadline, last_failed_response = Deadline(scale_seconds(READ_BACK_TIMEOUT_SECONDS)), None
            else:
                last_failed_response = response
            events_by_request_label.update(
                {write.request_label: self._make_read_back_event(write, response) for _, write in group}
            )

        with ThreadPoolExecutor(READER_THREAD_COUNT) as pool:
            list(pool.map(read_back_write_group, writes_by_read_request.values()))
        return events_by_request_label

    def _make_read_back_event(self, write: SentWrite, response: Response) -> Event:
        all_trials, written_text = self._trials[write.template], _describe_data(write.probe)
        equal_trials = [trial for trial in all_trials if _describe_data(trial.write_request) == written_text]
        trials = equal_trials or all_trials
        record_format = max((trial.record_format for trial in trials), key=attrgetter("lookalike_count"))
        has_grown = any(trial.has_grown for trial in trials)
        blind_spot = GROWTH_BLIND_SPOT if has_grown else record_format.duplicate_blind_spot
        mentions = _find_mentions_in(response, write.probe.unique_value)
        copy_count = record_format.count_copies(mentions, written_text) if _is_success_or_not_found(response) else None
        oddities = find_oddities(
            record_format.select_records(mentions),
            [trial.records for trial in trials],
            has_same_data=bool(equal_trials),
        )
        is_read_by_id = bool(write.probe.read_back_call and find_placeholder_names(write.probe.read_back_call.path))
        details: dict[str, object] = {
            "request": write.request_label,
            "unique": write.probe.unique_value,
            "copies": copy_count,
            "blind_spot": READ_BY_ID_BLIND_SPOT if is_read_by_id else blind_spot,
            "oddities": [
                oddity
                for oddity in oddities
                if (write.template, oddity.suggests_duplicate, oddity.subject) not in self._normal_oddities
            ],
        }
        if copy_count is None:
            details["error"] = f"{response.status_or_error} {response.body_end_excerpt}".strip()
        return Event(time.monotonic(), READ_BACK_EVENT, "", details)


def _build_read_request(write_request: Probe, response: Response) -> Probe | None:
    """Build the request that reads back a written value.

    The read request may need a field from the write's ``response``, such as a record ID. Return None if that field is
    missing, or if the write defines no read request.
    """
    if write_request.read_back_call is None:
        return None
    try:
        placeholder_values = {
            name: str(response.get_json_field(name.removeprefix(RESPONSE_PLACEHOLDER_PREFIX)))
            for name in find_placeholder_names(write_request.read_back_call.path)
        }
    except LookupError:
        return None
    return Probe(
        fill_path_placeholders(write_request.read_back_call, placeholder_values), headers=write_request.headers
    )


def _is_success(response: Response) -> bool:
    return HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES


def _is_success_or_not_found(response: Response) -> bool:
    return _is_success(response) or response.status in NOT_FOUND_STATUSES


def _find_mentions_in(response: Response, unique_value: str) -> list[Mention]:
    return find_mentions(response.text, unique_value) if _is_success(response) else []


def _read_unknown_value(read_request: Probe, unique_value: str, balancer: Balancer) -> list[Mention]:
    """Send a read with a value that was never written in place of ``unique_value``, and return the new one's echoes."""
    unknown_value = generate_unique_value()
    request = Probe(
        replace(read_request.call, path=read_request.call.path.replace(unique_value, unknown_value)),
        headers={name: text.replace(unique_value, unknown_value) for name, text in read_request.headers.items()},
    )
    return _find_mentions_in(request.send(balancer), unknown_value)


def _describe_data(write_request: Probe) -> str:
    """Return what a write sends, without its unique value. Writes of the same data row have the same text."""
    return f"{write_request.call} {write_request.body}".replace(write_request.unique_value, "")


def _make_trial_writes(template: RequestTemplate, balancer: Balancer) -> list[_TrialWrite]:
    """Make trial writes of a template's first data rows. Only the first write must succeed."""
    deadline = Deadline(MAX_TRIAL_SECONDS)
    count = min(max(MIN_TRIAL_WRITES, TRIAL_WRITES_PER_DATA_ROW * template.data_row_count), MAX_TRIAL_WRITES)
    trials = [_make_trial_write(request := template.next_probe(), request.send(balancer), balancer)]
    with suppress(ApplicationError):  # the rows report a service that loses some writes even without faults
        while len(trials) < count and not deadline.has_expired():
            response = (request := template.next_probe()).send(balancer)
            if not request.is_fulfilled(response):
                break
            trials.append(_make_trial_write(request, response, balancer))
    return trials


def _make_trial_write(write_request: Probe, response: Response, balancer: Balancer) -> _TrialWrite:
    value = write_request.unique_value
    if read_request := _build_read_request(write_request, response):
        # Samples from before and after the real read show the fields that change by themselves, such as a time.
        absent_samples = [_read_unknown_value(read_request, value, balancer)]

        def learn_format() -> RecordFormat | None:
            nonlocal response
            response = read_request.send(balancer)
            absent_samples[1:] = [_read_unknown_value(read_request, value, balancer)]
            return RecordFormat.learn(
                _find_mentions_in(response, value),
                absent_samples,
                lists_all_records=value not in read_request.call.path,
            )

        if record_format := poll(
            learn_format,
            Deadline(scale_seconds(READ_BACK_TIMEOUT_SECONDS)),
            interval_seconds=scale_seconds(READ_BACK_INTERVAL_SECONDS / 4),
        ):
            records = record_format.select_records(_find_mentions_in(response, value))
            return _TrialWrite(write_request, read_request, record_format, NormalWrite(records, records, records))
    problem = (
        f"without any fault, the write {value} of '{write_request.call}' cannot be read back: "
        f"'{(read_request or write_request).call}' returned {response.status_or_error} {response.body_start_excerpt}"
        + ", as it does for a value that was never written"
        * bool(read_request and _find_mentions_in(response, value))
    )
    raise ApplicationError(append_advice(problem, "give read_back= a request that returns the stored {{unique}} value"))
