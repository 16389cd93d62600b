"""Compare the records of a write with those of equal writes that met no fault.

A write can be half stored, or applied twice, and still have one record. Such a difference may also be harmless, so it
is no proof of a broken promise. It only keeps the promise from being shown.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from sage_apps.services.records import Mention

Records = Sequence[Mention]
_UNFINISHED_STATE = re.compile(r"\W*(fail|error|pending|cancel|abort|reject|lost|unknown)\w*\W*", re.I)
_COUNTS_ATTEMPTS = re.compile(r"attempt|retr|tries|version|revision|generation|epoch", re.I)
_NUMBER = re.compile(r"-?\d{1,15}(\.\d+)?")


@dataclass(frozen=True)
class Oddity:
    """A difference from normal writes. Two oddities of the same ``subject`` are the same difference."""

    suggests_duplicate: bool
    subject: str
    description: str


@dataclass(frozen=True)
class NormalWrite:
    """The records of a write without faults: as first read, after they had time to settle, and as last read."""

    first: Records
    settled: Records
    latest: Records


def find_oddities(records: Records, normal_writes: Sequence[NormalWrite], *, has_same_data: bool) -> Iterator[Oddity]:
    """Yield the ways in which a write's records differ from those of all ``normal_writes``.

    If the normal writes did not send the same data, their content says nothing about this one's.
    """
    most_records = max(len(reading) for write in normal_writes for reading in (write.settled, write.latest))
    if len(records) > most_records:
        yield Oddity(True, "count", f"has {len(records)} records, and a write without faults {most_records}")
    if not (has_same_data and records and all(write.settled for write in normal_writes)):
        return
    if len(records) < (fewest_records := min(len(write.settled) for write in normal_writes)):
        yield Oddity(
            False, "count", f"has only {len(records)} of the {fewest_records} records of a write without faults"
        )
    for key in sorted(set.intersection(*(_list_keys(write.settled) for write in normal_writes))):
        if key not in _list_keys(records):
            yield Oddity(False, key, f"lacks the field '{key}', which a write without faults has")
        elif oddity := _compare_field(key, _list_values(records, key), normal_writes):
            yield oddity


def _compare_field(key: str, values: set[str], normal_writes: Sequence[NormalWrite]) -> Oddity | None:
    normal_values = {value for write in normal_writes for value in _list_values(write.settled, key)}
    if len(normal_values) != 1 or len(values) != 1 or values == normal_values:
        return None
    (normal,), (value,) = normal_values, values
    description = f"has '{value}' in the field '{key}', and a write without faults '{normal}'"
    if _NUMBER.fullmatch(value) and _NUMBER.fullmatch(normal):
        is_steady = all(_list_values(write.latest, key) == normal_values for write in normal_writes)
        factor = round(float(value) / float(normal), 9) if float(normal) else 0.0
        is_multiple = factor > 1 and factor.is_integer() and len(normal_writes) > 1
        return (
            Oddity(True, key, description) if is_multiple and is_steady and not _COUNTS_ATTEMPTS.search(key) else None
        )
    is_still_initial = all(_list_values(write.first, key) == values for write in normal_writes)
    return Oddity(False, key, description) if is_still_initial or _UNFINISHED_STATE.fullmatch(value) else None


def _list_keys(records: Records) -> set[str]:
    return {key for record in records for key in record.filled_keys}


def _list_values(records: Records, key: str) -> set[str]:
    return {record.fields[key] for record in records if key in record.fields}
