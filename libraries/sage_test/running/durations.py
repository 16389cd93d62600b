"""Estimate how long tests will take.

An estimate comes from an earlier local run if there is one, or else from the measurements bundled with the package.
Without either, it is guessed from the test's tags. Durations are those on a lab without a slowdown, unless they say
otherwise.

`python -m sage_test.running.durations results` copies the local measurements into the bundled file.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from pathlib import Path

from robot.model import TestCase  # type: ignore[import-untyped]  # it has no type hints

from sage_lab.errors import LabError
from sage_lab.slowdown import read_slowdown_factor
from sage_lab.state import default_name, get_lab_directory
from sage_results.recording.run import RECORDINGS_FILE_NAME
from sage_results.recording.verdict import Outcome

BUNDLED_DURATIONS_FILE = Path(__file__).with_name("measured-seconds.json")
ESTIMATED_SECONDS_BY_TAG = {"quick": 5.0, "slow": 600.0}
DEFAULT_ESTIMATE_SECONDS = 40.0
TIME_PER_SLOWDOWN = 4.0
"""How much longer tests take for each step of a lab's slowdown. A slowdown of 1 leaves fast machines a margin, and slow
nodes also compete for the host."""
DurationsByTest = dict[tuple[str, str], float]
"""Test durations in seconds. Each key consists of the suite's short name and the test's name."""


@dataclass(frozen=True)
class DurationEstimate:
    """The estimated duration of a test in seconds.

    ``measured`` is true if the test's duration was measured on any machine, and false if it is guessed from the test's
    tags. ``known`` is true if the duration was measured on this machine.
    """

    seconds: float
    known: bool
    measured: bool = True


def estimate_time_factor(slowdown: float) -> float:
    """Return how many times longer tests take on a lab with this slowdown."""
    return 1 + TIME_PER_SLOWDOWN * (slowdown - 1)


def read_slowdown_of_next_lab() -> float:
    """Return the slowdown of the lab that a run would use, or 1 if that lab is not up."""
    with suppress(LabError, OSError):
        return read_slowdown_factor(get_lab_directory(default_name()))
    return 1.0


def find_recording_files(directory: Path) -> list[Path]:
    """Find the recordings.json files of earlier runs in a directory, its subdirectories and its siblings."""
    return [*directory.rglob(RECORDINGS_FILE_NAME), *directory.resolve().parent.glob(f"*/{RECORDINGS_FILE_NAME}")]


def read_recorded_durations(files: Iterable[Path]) -> DurationsByTest:
    """Return the most recent duration of each test in the given recordings of earlier runs.

    If a test has ever passed, only its passing runs count. Malformed files are skipped.
    """
    durations_when_passed: DurationsByTest = {}
    durations_when_not_passed: DurationsByTest = {}
    for path in sorted(set(files), key=lambda path: path.stat().st_mtime):
        try:
            for test in json.loads(path.read_text(encoding="utf-8"))["results"]:
                durations = (
                    durations_when_passed if test["outcome"] == Outcome.PASSED.value else durations_when_not_passed
                )
                factor = estimate_time_factor(test.get("slowdown", 1.0))
                durations[test["suite"].rpartition(".")[2], test["name"]] = test["seconds"] / factor
        except (ValueError, KeyError, TypeError, AttributeError):
            continue
    return durations_when_not_passed | durations_when_passed


def estimate_duration(durations: DurationsByTest, test: TestCase) -> DurationEstimate:
    suite_and_test_name = (test.parent.full_name.rpartition(".")[2] if test.parent else "", test.name)
    if suite_and_test_name in durations:
        return DurationEstimate(durations[suite_and_test_name], known=True)
    if suite_and_test_name in (bundled_durations := read_bundled_durations()):
        return DurationEstimate(bundled_durations[suite_and_test_name], known=False)
    return DurationEstimate(
        next(
            (ESTIMATED_SECONDS_BY_TAG[tag] for tag in ESTIMATED_SECONDS_BY_TAG if tag in test.tags),
            DEFAULT_ESTIMATE_SECONDS,
        ),
        known=False,
        measured=False,
    )


@cache
def read_bundled_durations() -> DurationsByTest:
    durations_by_suite = json.loads(BUNDLED_DURATIONS_FILE.read_text(encoding="utf-8"))
    return {(suite, test): seconds for suite, tests in durations_by_suite.items() for test, seconds in tests.items()}


def update_bundled_durations(durations: DurationsByTest) -> None:
    """Save test durations in the file that is bundled with the package. The entries of other tests are kept."""
    durations_by_suite: dict[str, dict[str, float]] = {}
    for (suite, test), seconds in sorted({**read_bundled_durations(), **durations}.items()):
        durations_by_suite.setdefault(suite, {})[test] = round(seconds)
    BUNDLED_DURATIONS_FILE.write_text(
        json.dumps(durations_by_suite, indent=1, ensure_ascii=False) + "\n", encoding="utf-8"
    )


def format_test_count(count: int) -> str:
    return f"{count} test{'s' * (count != 1)}"


def format_duration(seconds: float) -> str:
    """Format a duration as minutes and seconds, such as 3:07."""
    return f"{int(seconds) // 60}:{int(seconds) % 60:02d}"


if __name__ == "__main__":
    update_bundled_durations(read_recorded_durations(Path(sys.argv[1]).rglob(RECORDINGS_FILE_NAME)))
