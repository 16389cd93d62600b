"""The result of one row of an application's test, as data for the console, the report and the JSON verdict.

To report a new measurement, add a `Figure` to the row's `Injection`: all three show it without further changes. A new
field needs a default, so that stored results still open.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cache

from pydantic import TypeAdapter, ValidationError
from robot import result

from sage_results.recording.metadata import protect_json
from sage_results.recording.verdict import Outcome
from sage_results.recording.work import format_latency

ROWS_METADATA_KEY = "Row Results"
"""The test metadata that holds the rows as JSON. Metadata survives reruns, merges and a killed run."""
SECONDS = "s"


class PromiseState(StrEnum):
    """The result of checking one promise, from the worst to the best."""

    BROKEN = "broken"
    NOT_SHOWN = "not shown"
    HELD = "held"


@dataclass(frozen=True)
class PromiseRecord:
    """The state of one promise. ``summary`` is one line: what was counted, or what was missing."""

    promise: str
    state: PromiseState
    summary: str


@dataclass(frozen=True)
class Figure:
    """One finite measurement. Programs select it by ``name``, so a released name stays. A count has no ``unit``."""

    name: str
    value: int | float
    unit: str = ""
    without_faults: int | float | None = None

    def format_value(self, value: float) -> str:
        """Format a value in this figure's unit."""
        return format_latency(value) if self.unit == SECONDS else f"{round(value, 2):.12g} {self.unit}".strip()

    def __str__(self) -> str:
        normal = "" if self.without_faults is None else f" ({self.format_value(self.without_faults)} without faults)"
        return f"{self.name} {self.format_value(self.value)}{normal}"


@dataclass(frozen=True)
class Injection:
    """One run of a job, or one period of a service's traffic, with the row's fault on ``nodes``.

    ``begin`` and ``end`` are seconds since the test began.
    """

    nodes: tuple[str, ...]
    begin: float
    end: float
    promises: tuple[PromiseRecord, ...] = ()
    figures: tuple[Figure, ...] = ()


@dataclass(frozen=True)
class RowResult:
    """The result of one row. Its fault is repeated until each component was hit, or an injection does not pass.

    ``fault`` is empty if the application did not get as far as a row. ``summary`` is one line, and ``details`` continue
    it; both are empty after an error that only the test's message describes. ``notes`` limit what the verdict shows.
    """

    fault: str = ""
    target: str = ""
    upgrade: str = ""
    outcome: Outcome = Outcome.PASSED
    summary: str = ""
    details: tuple[str, ...] = ()
    advice: tuple[str, ...] = ()
    hit: tuple[str, ...] = ()
    not_hit: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()
    injections: tuple[Injection, ...] = ()

    @property
    def deciding_injections(self) -> tuple[Injection, ...]:
        """All injections of a row that passed, and otherwise the last one."""
        return self.injections if self.outcome is Outcome.PASSED else self.injections[-1:]


def merge_promises(promises: Sequence[PromiseRecord]) -> tuple[PromiseRecord, ...]:
    """Combine the results of several injections into one per promise and state, with the worst state first."""
    summaries: dict[tuple[str, PromiseState], list[str]] = {}
    for one in sorted(promises, key=lambda one: list(PromiseState).index(one.state)):
        summaries.setdefault((one.promise, one.state), []).append(one.summary)
    return tuple(PromiseRecord(*key, ", then ".join(dict.fromkeys(texts))) for key, texts in summaries.items())


@cache
def _get_adapter() -> TypeAdapter[tuple[RowResult, ...]]:
    return TypeAdapter(tuple[RowResult, ...])


def write_rows(test: result.TestCase, rows: Sequence[RowResult]) -> None:
    """Replace the rows in a test's metadata."""
    test.metadata.pop(ROWS_METADATA_KEY, None)
    if rows:
        test.metadata[ROWS_METADATA_KEY] = protect_json(_get_adapter().dump_json(tuple(rows)).decode())


def read_rows(test: result.TestCase) -> tuple[RowResult, ...]:
    """Return a test's rows. There are none if this release cannot read them; the test's message then stands alone."""
    try:
        return _get_adapter().validate_json(test.metadata.get(ROWS_METADATA_KEY, "[]"))
    except ValidationError:
        return ()
