"""Stores a summary of each test run as one line in an append-only JSON Lines file.

A damaged or unwritable history file raises no error, so that the report can always be written.
"""

from __future__ import annotations

import json
import logging
import math
from pathlib import Path
from typing import Any

from sage_cli.formats import UPGRADE_ADVICE, describe_unsupported_format

HISTORY_FILE_NAME = "history.jsonl"
MAX_PAST_RUNS = 100
REQUIRED_RUN_SUMMARY_KEYS = {"time", "suite", "tests", "passed", "skipped"}
log = logging.getLogger(__name__)


def append_run_summary(path: Path, summary: dict[str, Any]) -> None:
    """Append the summary of a test run to the history file.

    The line is written in a single call, so that the lines of parallel runs cannot interleave.
    """
    if format_problem := next(filter(None, map(describe_unsupported_format, _read_run_summaries(path))), ""):
        log.warning("%s: this run is not added, as %s; %s", path, format_problem, UPGRADE_ADVICE)
        return
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("ab") as file:
            # A writer that was killed may have left half a line; this run gets a line of its own.
            is_last_line_complete = not file.tell() or path.read_bytes().endswith(b"\n")
            file.write((b"" if is_last_line_complete else b"\n") + json.dumps(summary).encode() + b"\n")
    except OSError as error:
        log.warning("%s: this run cannot be added: %s", path, error.strerror)


def read_past_runs(path: Path, suite: str) -> list[dict[str, Any]]:
    """Return the summaries of a suite's last 100 runs, oldest first. Invalid lines in the history are skipped."""
    return [run for run in _read_run_summaries(path) if _is_valid_run_summary(run) and run["suite"] == suite][
        -MAX_PAST_RUNS:
    ]


def compute_pass_percentage(run_summary: dict[str, Any]) -> float | None:
    """Return the percentage of executed tests that passed, or None if all tests were skipped."""
    executed_count = run_summary["tests"] - run_summary["skipped"]
    return 100.0 * run_summary["passed"] / executed_count if executed_count else None


def is_count_or_duration(value: object) -> bool:
    """Return whether a JSON value is a non-negative number below 2**63, and thus valid as a count or a duration."""
    return isinstance(value, int | float) and not isinstance(value, bool) and 0 <= value < math.ldexp(1, 63)


def _is_valid_run_summary(run_summary: dict[str, Any]) -> bool:
    if not run_summary.keys() >= REQUIRED_RUN_SUMMARY_KEYS or describe_unsupported_format(run_summary):
        return False
    median_durations = [run_summary[key] for key in ("noticed", "repaired") if run_summary.get(key) is not None]
    return all(
        map(
            is_count_or_duration,
            [run_summary["tests"], run_summary["passed"], run_summary["skipped"], *median_durations],
        )
    )


def _read_run_summaries(path: Path) -> list[dict[str, Any]]:
    try:
        text = path.read_text(encoding="utf-8", errors="replace") if path.is_file() else ""
    except OSError:
        return []
    records = []
    for line in text.splitlines():
        try:
            records.append(json.loads(line))
        except (ValueError, RecursionError):
            continue
    return [run for run in records if isinstance(run, dict)]
