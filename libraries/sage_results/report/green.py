"""Stores each suite's last fully passing run, and compares the current run with it."""

from __future__ import annotations

import json
import logging
from datetime import datetime
from pathlib import Path
from typing import Any

from sage_cli.formats import FORMAT_VERSION_ENTRY, UPGRADE_ADVICE, describe_unsupported_format
from sage_results.recording.files import replace_text
from sage_results.recording.history import is_count_or_duration
from sage_results.recording.run import RecordedTest, Run
from sage_results.recording.verdict import UNSUCCESSFUL_OUTCOMES, Outcome, compute_overall_verdict

LAST_PASSING_RUN_FILE_NAME = "last-green.json"
SLOWER_TEST_MIN_RATIO = 1.5
SLOWER_TEST_MIN_EXTRA_SECONDS = 5.0
"""A test is reported as slower only if its growth in duration exceeds both of these thresholds."""
MAX_LISTED_TESTS = 8
log = logging.getLogger(__name__)

PassingRun = dict[str, Any]
"""The stored summary of a run in which all tests passed.

Its keys are ``time``, ``commit``, ``ray`` (the Ray version) and ``seconds`` (the duration of each test).
"""


def save_run_if_all_passed(run: Run, directory: Path) -> None:
    """Save the run if all its tests passed. Later runs of the suite are compared with the saved run."""
    if compute_overall_verdict(test.outcome for test in run.tests) is not Outcome.PASSED:
        return
    stored_runs = _read_last_passing_runs(directory)
    if format_problem := describe_unsupported_format(stored_runs):
        log.warning(
            "%s: this run was not saved, because %s; %s",
            directory / LAST_PASSING_RUN_FILE_NAME,
            format_problem,
            UPGRADE_ADVICE,
        )
        return
    stored_runs[run.suite] = {
        "time": run.time,
        "commit": run.about.get("Commit", "").partition(" ")[0],
        "ray": run.about.get("Ray", ""),
        "seconds": {_make_test_key(test): round(test.seconds, 1) for test in run.tests},
    }
    try:
        replace_text(
            directory / LAST_PASSING_RUN_FILE_NAME, json.dumps({**stored_runs, **FORMAT_VERSION_ENTRY}, indent=1) + "\n"
        )
    except OSError as error:
        log.warning("%s: this run cannot be remembered: %s", directory / LAST_PASSING_RUN_FILE_NAME, error.strerror)


def load_last_passing_run(directory: Path, suite: str) -> PassingRun | None:
    """Return the suite's most recent run in which all tests passed, or None if there is none.

    Call this before `save_run_if_all_passed`. Otherwise, the result may be the current run itself.
    """
    stored_runs = _read_last_passing_runs(directory)
    return (
        stored_runs[suite]
        if not describe_unsupported_format(stored_runs) and _is_valid_stored_run(stored_runs.get(suite))
        else None
    )


def describe_run_differences(run: Run, passing_run: PassingRun) -> list[str]:
    """Return sentences that describe how ``run`` differs from ``passing_run``, the last fully passing run."""
    old_durations: dict[str, float] = passing_run["seconds"]
    current_tests = {_make_test_key(test): test for test in run.tests}
    difference_descriptions = [
        f"{_shorten_test_key(key)}: passed then, {test.outcome.value} now"
        for key, test in current_tests.items()
        if key in old_durations and test.outcome in UNSUCCESSFUL_OUTCOMES
    ]
    difference_descriptions += _format_test_list("new", [key for key in current_tests if key not in old_durations])
    difference_descriptions += _format_test_list(
        "not run now", [key for key in old_durations if key not in current_tests]
    )
    for key, test in current_tests.items():
        old_seconds = old_durations.get(key, 0.0)
        if (
            old_seconds
            and test.seconds > SLOWER_TEST_MIN_RATIO * old_seconds
            and test.seconds - old_seconds > SLOWER_TEST_MIN_EXTRA_SECONDS
        ):
            difference_descriptions.append(
                f"{_shorten_test_key(key)}: took {test.seconds:.0f} s, {old_seconds:.0f} s then"
            )
    return difference_descriptions


def compute_seconds_saved(run: Run, passing_run: PassingRun) -> float:
    """Return how many seconds faster this run was than the last run in which all tests passed.

    Return 0 if the two runs have different tests.
    """
    durations = {_make_test_key(test): test.seconds for test in run.tests}
    return (
        sum(passing_run["seconds"].values()) - sum(durations.values())
        if durations.keys() == passing_run["seconds"].keys()
        else 0.0
    )


def _format_test_list(label: str, test_keys: list[str]) -> list[str]:
    omitted_tests_note = f" and {len(test_keys) - MAX_LISTED_TESTS} more" if len(test_keys) > MAX_LISTED_TESTS else ""
    return (
        [f"{label}: {', '.join(map(_shorten_test_key, test_keys[:MAX_LISTED_TESTS]))}{omitted_tests_note}"]
        if test_keys
        else []
    )


def _make_test_key(test: RecordedTest) -> str:
    """Return a key that identifies a test. It includes the suite, because test names can repeat across suites."""
    return f"{test.suite}: {test.name}"


def _shorten_test_key(key: str) -> str:
    """Shorten a "suite: test" key for display by removing the names of the parent suites."""
    suite, _, name = key.partition(": ")
    return f"{suite.rpartition('.')[2]}: {name}"


def _is_valid_stored_run(entry: Any) -> bool:  # noqa: ANN401 - whatever the file holds
    try:
        datetime.fromisoformat(entry["time"])
        return all(map(is_count_or_duration, entry["seconds"].values()))
    except (AttributeError, KeyError, TypeError, ValueError):
        return False


def _read_last_passing_runs(directory: Path) -> dict[str, Any]:
    """Load the last successful run of each suite.

    Return an empty dict if the file is missing or damaged. The next successful run replaces a damaged file.
    """
    path = directory / LAST_PASSING_RUN_FILE_NAME
    try:
        stored_runs = json.loads(path.read_text(encoding="utf-8")) if path.is_file() else {}
    except (OSError, ValueError, RecursionError):
        return {}
    return stored_runs if isinstance(stored_runs, dict) else {}
