"""Remembers the log messages from a test's last successful run, so that a failure report can highlight new ones."""

from __future__ import annotations

import re
import zlib
from collections.abc import Iterable, Sequence
from pathlib import Path

from sage_results.report.failures import NON_WORD_PATTERN
from sage_results.report.moments import LogMessage

BASELINES_DIRECTORY_NAME = "baselines"
NESTED_OUTPUT_DIR_PATTERN = re.compile(r"/(attempt-\d+|pabot_results(/[^/]+){1,2})$")
"""Matches the output subdirectory of a rerun or a parallel suite. These use the baselines of the parent directory."""
RANDOMIZED_RAY_DIRECTORY_NAMES = ("a b", "A+b=c,d@e~f", "a-b_c.d")
"""The directory names that randomized configurations use for Ray's files.

They contain characters that are special in shells and regular expressions. Changing the names invalidates stored
baselines.
"""
RUN_SPECIFIC_TEXT_PATTERN = re.compile(
    "|".join([*map(re.escape, RANDOMIZED_RAY_DIRECTORY_NAMES), r"\b(?=[a-f]*\d)[0-9a-f]{8,}\b", r"\d+"])
)
"""Matches the parts of a log message that vary between runs: directory names, hexadecimal IDs and numbers."""


def save_baseline(results_directory: Path, test_name: str, messages: Iterable[LogMessage]) -> None:
    """Save a baseline for a test that passed. The baseline holds a checksum of each log message.

    If the test fails later, its messages are compared with the baseline.
    """
    path = _get_baseline_path(results_directory, test_name)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text("\n".join(sorted({_compute_checksum(message) for message in messages})), encoding="utf-8")


def mark_new_messages(results_directory: Path, test_name: str, messages: Sequence[LogMessage]) -> list[LogMessage]:
    """Return the log messages, with ``new`` set on those that did not occur when the test last passed.

    If the test has no stored baseline, no message is marked.
    """
    path = _get_baseline_path(results_directory, test_name)
    if not path.exists():
        return list(messages)
    baseline_checksums = {*path.read_text(encoding="utf-8").split()}
    return [message._replace(new=_compute_checksum(message) not in baseline_checksums) for message in messages]


def get_run_directory(results_directory: Path) -> Path:
    """Return the top-level output directory of a test run.

    For example, the result is ``results`` for ``results`` itself, for a rerun's ``results/attempt-2``, and for a
    parallel suite's ``results/pabot_results/0``.
    """
    return Path(NESTED_OUTPUT_DIR_PATTERN.sub("", str(results_directory)))


def _get_baseline_path(results_directory: Path, test_name: str) -> Path:
    return (
        get_run_directory(results_directory) / BASELINES_DIRECTORY_NAME / f"{NON_WORD_PATTERN.sub('_', test_name)}.txt"
    )


def _compute_checksum(message: LogMessage) -> str:
    return f"{zlib.crc32(RUN_SPECIFIC_TEXT_PATTERN.sub('0', f'{message.source} {message.text}').encode()):08x}"
