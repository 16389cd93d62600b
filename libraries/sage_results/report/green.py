"""The last run of a suite in which everything passed, and what is different now."""

from __future__ import annotations

import json
import logging
from datetime import datetime
from pathlib import Path
from typing import Any

from sage_cli.formats import STAMP, UPGRADE, newer_format
from sage_results.recording.history import is_number
from sage_results.recording.run import RecordedTest, Run
from sage_results.recording.verdict import UNSUCCESSFUL, Outcome, verdict_of

FILE = "last-green.json"
SLOWER_FACTOR = 1.5
SLOWER_SECONDS = 5.0
"""A test counts as slower when it took this many times as long and this many seconds longer."""
MAX_NAMES = 8
log = logging.getLogger(__name__)

Green = dict[str, Any]
"""``time``, ``commit`` and ``ray`` of the run, and ``seconds`` by the tests' suites and names."""


def keep(run: Run, directory: Path) -> None:
    """Store the run as the last green one if every test passed."""
    if verdict_of(test.outcome for test in run.tests) is not Outcome.PASSED:
        return
    known = _read(directory)
    if problem := newer_format(known):
        log.warning("%s: this run is not remembered, as %s; %s", directory / FILE, problem, UPGRADE)
        return
    known[run.suite] = {
        "time": run.time,
        "commit": run.about.get("Commit", "").partition(" ")[0],
        "ray": run.about.get("Ray", ""),
        "seconds": {_key(test): round(test.seconds, 1) for test in run.tests},
    }
    try:
        (directory / FILE).write_text(json.dumps({**known, **STAMP}, indent=1) + "\n", encoding="utf-8")
    except OSError as error:
        log.warning("%s: this run cannot be remembered: %s", directory / FILE, error.strerror)


def last_green(directory: Path, suite: str) -> Green | None:
    """This suite's last fully passing run, or None. Call it before `keep` stores the current run."""
    known = _read(directory)
    return known[suite] if not newer_format(known) and _is_green(known.get(suite)) else None


def differences(run: Run, green: Green) -> list[str]:
    """Describe the differences from the last green run, in sentences."""
    before: dict[str, float] = green["seconds"]
    now = {_key(test): test for test in run.tests}
    changes = [
        f"{_name(key)}: passed then, {test.outcome.value} now"
        for key, test in now.items()
        if key in before and test.outcome in UNSUCCESSFUL
    ]
    changes += _names("new", [key for key in now if key not in before])
    changes += _names("not run now", [key for key in before if key not in now])
    for key, test in now.items():
        took = before.get(key, 0.0)
        if took and test.seconds > SLOWER_FACTOR * took and test.seconds - took > SLOWER_SECONDS:
            changes.append(f"{_name(key)}: took {test.seconds:.0f} s, {took:.0f} s then")
    return changes


def seconds_saved(run: Run, green: Green) -> float:
    """Seconds saved compared with the last green run; 0 if that ran different tests."""
    now = {_key(test): test.seconds for test in run.tests}
    return sum(green["seconds"].values()) - sum(now.values()) if now.keys() == green["seconds"].keys() else 0.0


def _names(what: str, keys: list[str]) -> list[str]:
    more = f" and {len(keys) - MAX_NAMES} more" if len(keys) > MAX_NAMES else ""
    return [f"{what}: {', '.join(map(_name, keys[:MAX_NAMES]))}{more}"] if keys else []


def _key(test: RecordedTest) -> str:
    """The test's suite and name, because two suites may have tests of the same name."""
    return f"{test.suite}: {test.name}"


def _name(key: str) -> str:
    """Shorten a key by dropping the parent suites."""
    suite, _, name = key.partition(": ")
    return f"{suite.rpartition('.')[2]}: {name}"


def _is_green(found: Any) -> bool:  # noqa: ANN401 - whatever the file holds
    try:
        datetime.fromisoformat(found["time"])
        return all(map(is_number, found["seconds"].values()))
    except (AttributeError, KeyError, TypeError, ValueError):
        return False


def _read(directory: Path) -> dict[str, Any]:
    """The file's content; empty for a damaged file, which the next green run replaces."""
    path = directory / FILE
    try:
        known = json.loads(path.read_text(encoding="utf-8")) if path.is_file() else {}
    except (OSError, ValueError, RecursionError):
        return {}
    return known if isinstance(known, dict) else {}
