"""Read back the values that were written to a service, and count how many times each was stored."""

from __future__ import annotations

import math
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http import HTTPStatus

from sage_cli.waiting import Deadline, poll, wait_while
from sage_results.recording.events import Event
from sage_results.recording.findings import append_advice
from sage_results.recording.verdict import ApplicationError
from SageLibrary.application.services.placeholders import RESPONSE_PLACEHOLDER_PREFIX, find_placeholder_names
from SageLibrary.application.services.probe import Endpoint, Probe, Response
from SageLibrary.application.services.request_template import RequestTemplate, fill_path_placeholders
from SageLibrary.waiting import scale_seconds
from SageLibrary.work.history import READ_BACK_EVENT

READ_BACK_TIMEOUT_SECONDS = 10.0
"""How long to wait for an acknowledged write to become readable."""
READ_BACK_INTERVAL_SECONDS = 1.0
READER_THREAD_COUNT = 4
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
        return self.response.status == self.probe.expected_status


class WriteVerifier:
    """Determines how many times a service stored each write, by reading the data back.

    Each write contains a unique value. The verifier sends a read request and counts how often that value occurs in the
    response. One stored record can produce several occurrences, for example if the response echoes the query or the
    record repeats the value. A trial write before any fault shows how many occurrences to expect.
    """

    def __init__(self, templates: Sequence[RequestTemplate], endpoint: Endpoint) -> None:
        """Send one trial write per template, and read it back to count the value's occurrences in the response.

        Raises ApplicationError if a written value cannot be read back.
        """
        self._match_counts_by_template = {
            template: _calibrate_with_trial_write(template, endpoint) for template in templates
        }

    def verify(self, writes: Sequence[SentWrite], endpoint: Endpoint) -> list[Event]:
        """Read each written value back, and return events that record how many copies the service stored.

        The read request may need a field from the response to the write, such as a record ID. If a write failed and its
        response lacks that field, no event is returned for it.
        """
        events_by_request_label: dict[str, Event] = {}
        pending_writes = list(writes)

        def needs_another_read(write: SentWrite) -> bool:
            stored_copy_count = events_by_request_label[write.request_label].details["copies"]
            return stored_copy_count is None or (write.is_acknowledged and not stored_copy_count)

        def read_back_pending_writes() -> list[SentWrite]:
            events_by_request_label.update(self._read_back_writes(pending_writes, endpoint))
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
        return list(events_by_request_label.values())

    def _read_back_writes(self, writes: Sequence[SentWrite], endpoint: Endpoint) -> dict[str, Event]:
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
                else group[0][0].send(endpoint)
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
        occurrences_if_absent, occurrences_if_stored = self._match_counts_by_template[write.template]
        stored_copy_count = max(
            0,
            math.ceil(
                (_count_unique_value_matches(write.probe, response) - occurrences_if_absent)
                / (occurrences_if_stored - occurrences_if_absent)
            ),
        )
        details: dict[str, object] = {
            "request": write.request_label,
            "unique": write.probe.unique_value,
            "copies": stored_copy_count,
        }
        if not _is_success_or_not_found(response):
            details |= {"copies": None, "error": f"{response.status_or_error} {response.body_end_excerpt}".strip()}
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


def _count_unique_value_matches(write_request: Probe, response: Response) -> int:
    return response.text.count(write_request.unique_value) if _is_success(response) else 0


def _calibrate_with_trial_write(template: RequestTemplate, endpoint: Endpoint) -> tuple[int, int]:
    write_request = template.next_probe()
    read_request = _build_read_request(write_request, Response(0, ""))
    occurrences_if_absent = (
        _count_unique_value_matches(write_request, read_request.send(endpoint)) if read_request else 0
    )
    response = write_request.send(endpoint)
    if read_request := _build_read_request(write_request, response):
        response = poll(
            lambda: read_request.send(endpoint),
            Deadline(scale_seconds(READ_BACK_TIMEOUT_SECONDS)),
            lambda read_response: _count_unique_value_matches(write_request, read_response) > occurrences_if_absent,
            interval_seconds=scale_seconds(READ_BACK_INTERVAL_SECONDS / 4),
        )
        if (occurrences_if_stored := _count_unique_value_matches(write_request, response)) > occurrences_if_absent:
            return occurrences_if_absent, occurrences_if_stored
    problem = (
        f"without any fault, the write {write_request.unique_value} of '{write_request.call}' cannot be read back: "
        f"'{(read_request or write_request).call}' returned {response.status_or_error} {response.body_start_excerpt}"
    )
    raise ApplicationError(append_advice(problem, "give read_back= a request that returns the stored {{unique}} value"))
