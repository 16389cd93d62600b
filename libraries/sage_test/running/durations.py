"""Estimates test durations from earlier local runs, else from shipped measurements, else from tags.

`python -m sage_test.running.durations results` writes the local measurements into the shipped file.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from robot.model import TestCase  # type: ignore[import-untyped]  # it has no type hints

from sage_results.recording.run import FILE
from sage_results.recording.verdict import Outcome

SHIPPED = Path(__file__).with_name("measured-seconds.json")
SECONDS_BY_TAG = {"quick": 5.0, "slow": 600.0}
DEFAULT_SECONDS = 40.0
Durations = dict[tuple[str, str], float]
"""Seconds by the last part of the suite's name, and the test's name."""


@dataclass(frozen=True)
class Expected:
    """An expected duration in seconds: ``measured`` or guessed from tags, and ``known`` if measured locally."""

    seconds: float
    known: bool
    measured: bool = True


def recordings(directory: Path) -> list[Path]:
    """The recordings that earlier runs left in a directory, below it, and in those beside it."""
    return [*directory.rglob(FILE), *directory.resolve().parent.glob(f"*/{FILE}")]


def earlier_durations(files: Iterable[Path]) -> Durations:
    """Each test's duration in its newest run, preferring runs that passed. Broken recordings are skipped."""
    passed: Durations = {}
    ended: Durations = {}
    for path in sorted(set(files), key=lambda path: path.stat().st_mtime):
        try:
            for test in json.loads(path.read_text(encoding="utf-8"))["results"]:
                taken = passed if test["outcome"] == Outcome.PASSED.value else ended
                taken[test["suite"].rpartition(".")[2], test["name"]] = float(test["seconds"])
        except (ValueError, KeyError, TypeError, AttributeError):
            continue
    return ended | passed


def expected(durations: Durations, test: TestCase) -> Expected:
    key = (test.parent.full_name.rpartition(".")[2] if test.parent else "", test.name)
    if key in durations:
        return Expected(durations[key], known=True)
    if key in (elsewhere := shipped_durations()):
        return Expected(elsewhere[key], known=False)
    return Expected(
        next((SECONDS_BY_TAG[tag] for tag in SECONDS_BY_TAG if tag in test.tags), DEFAULT_SECONDS),
        known=False,
        measured=False,
    )


@cache
def shipped_durations() -> Durations:
    shipped = json.loads(SHIPPED.read_text(encoding="utf-8"))
    return {(suite, test): seconds for suite, tests in shipped.items() for test, seconds in tests.items()}


def ship(durations: Durations) -> None:
    """Merge the durations into the shipped file, keeping those of other tests."""
    suites: dict[str, dict[str, float]] = {}
    for (suite, test), seconds in sorted({**shipped_durations(), **durations}.items()):
        suites.setdefault(suite, {})[test] = round(seconds)
    SHIPPED.write_text(json.dumps(suites, indent=1, ensure_ascii=False) + "\n", encoding="utf-8")


def format_test_count(count: int) -> str:
    return f"{count} test{'s' * (count != 1)}"


def clock(seconds: float) -> str:
    """Minutes and seconds as people read them: 3:07."""
    return f"{int(seconds) // 60}:{int(seconds) % 60:02d}"


if __name__ == "__main__":
    ship(earlier_durations(Path(sys.argv[1]).rglob(FILE)))
