"""Diagnostics for a failed test, such as the first error on each node and a command that reruns the test."""

from __future__ import annotations

import json
import os
import re
import shlex
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import takewhile
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import quote

from robot.utils import glob_escape

from sage_cli.sudo import format_command
from sage_results.recording.run import RecordedTest
from sage_results.recording.text import to_plain_text_lines
from sage_results.report import wording
from sage_results.report.frame import render_template
from sage_results.report.levels import ERROR_PATTERN, LogLevel, detect_log_level, pair_lines_with_levels
from sage_results.report.tracebacks import TRACEBACK_HEADER, find_exception_line_indexes

if TYPE_CHECKING:
    from sage_results.report.moments import LogMessage

NON_WORD_PATTERN = re.compile(r"\W+")
EVIDENCE_DIRECTORY_NAME = "evidence"
EVIDENCE_PAGE_NAME = "index.html"
RAY_LOGS_FILE_NAME, JOURNAL_FILE_NAME, CONSOLE_FILE_NAME = "ray_logs.txt", "system_journal.txt", "console.txt"
KERNEL_PANIC_PATTERN = re.compile(r"Kernel panic[^\r\n]*")
LOG_HEADER_PREFIX = "=== "
"""The prefix of the header lines in the collected logs.

A header line gives either the test's start time or the modification time of a log file.
"""
TEST_START_MARKER = "the test began"
UNIX_TIME_HEADER_PREFIX = f"{LOG_HEADER_PREFIX}Unix time "
"""The prefix of the header line that repeats the test's start as a Unix time, the format of Ray's event logs."""
RAY_EVENT_LOG_NAME_PREFIX = "event_"
RAY_EVENT_TIME_PATTERN = re.compile(r'"timestamp": ?"?(\d{10})')
TIMESTAMP_PATTERN = re.compile(r"\[?(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d)(?:[,.](\d{3}))?")
STATE_DUMP_MARKER = "[state-dump]"
MAX_ERROR_CHARACTERS = 300
OPTIONS_OF_SAGE_TEST = ("--variable", "--variablefile")
RERUN_ENVIRONMENT_VARIABLES = (
    "SAGE_LAB_PROVIDER",
    "SAGE_LAB_TOPOLOGY",
    "SAGE_LAB_INVENTORY",
    "SAGE_LAB_RAY",
    "SAGE_BOX",
    "SAGE_ACCELERATION",
    "SAGE_MANAGERS",
    "SAGE_SOURCE",
    "PYTHONPATH",
)
"""Environment variables that a rerun needs in order to use the same lab and managers."""


def get_evidence_path(full_test_name: str) -> str:
    """Return the path of a failed test's evidence directory, relative to the results directory."""
    return f"{EVIDENCE_DIRECTORY_NAME}/{NON_WORD_PATTERN.sub('_', full_test_name)}"


def find_first_error_per_node(evidence_directory: Path) -> dict[str, str]:
    """Return the first error that each node logged during a test, keyed by node name.

    ``evidence_directory`` holds the logs that were collected for the test. Each error is prefixed with the name of its
    log file. A kernel panic comes before all other errors.
    """
    error_by_node = {}
    for file in sorted(evidence_directory.glob(f"*/{RAY_LOGS_FILE_NAME}")):
        if error := _find_first_error(read_logs_since_test_start(file)):
            error_by_node[file.parent.name] = error[:MAX_ERROR_CHARACTERS]
    for file in sorted(evidence_directory.glob(f"*/{CONSOLE_FILE_NAME}")):
        if panic := KERNEL_PANIC_PATTERN.search(file.read_text(encoding="utf-8", errors="replace")):
            error_by_node[file.parent.name] = f"console: {panic[0][:MAX_ERROR_CHARACTERS]}"
    return error_by_node


def _find_first_error(log_name_line_pairs: Iterator[tuple[str, str]]) -> str:
    """Return the first error in these log lines, prefixed with the name of its log file.

    For a traceback, the result gives the exception line. For an entry in one of Ray's JSON event logs, it gives the
    ``message`` field. Return an empty string if there is no error.
    """
    log_name, line = next((entry for entry in log_name_line_pairs if ERROR_PATTERN.search(entry[1])), ("", ""))
    if not line:
        return ""
    if log_name.startswith(RAY_EVENT_LOG_NAME_PREFIX):
        with suppress(ValueError, LookupError, TypeError):  # an incomplete or unknown event is quoted as it is
            return " ".join([f"{log_name}:", *str(json.loads(line)["message"]).split()])
    continuation_lines = takewhile(
        lambda entry: entry[0] == log_name and not TIMESTAMP_PATTERN.match(entry[1]), log_name_line_pairs
    )
    lines = to_plain_text_lines("\n".join([line, *(text for _, text in continuation_lines)]))
    exception_indexes = find_exception_line_indexes(lines)
    if not exception_indexes:
        return f"{log_name}: {lines[0].strip()}"
    truncated_first_line = lines[0].replace(TRACEBACK_HEADER, "")[: MAX_ERROR_CHARACTERS // 2].strip()
    return " ".join(filter(None, (f"{log_name}:", truncated_first_line, lines[exception_indexes[0]].strip())))


def read_logs_since_test_start(ray_logs_path: Path) -> Iterator[tuple[str, str]]:
    """Yield (log name, line) for each line that Ray logged on a node after the test began.

    ``ray_logs_path`` is the file in which the node's logs were collected. Ray's state dumps are skipped.

    All times are on the node's clock. A line without a timestamp is assumed to be as old as the previous line. Lines
    before a log's first timestamp are dated by the log file's modification time.
    """
    test_start_time = test_start_unix_time = current_line_time = log_name = ""
    for line in ray_logs_path.read_text(encoding="utf-8", errors="replace").splitlines():
        text = line.removeprefix(LOG_HEADER_PREFIX)
        if match := TIMESTAMP_PATTERN.match(text):
            current_line_time = match[1]
        if text == f"{current_line_time} {TEST_START_MARKER}":
            test_start_time = current_line_time
        elif line.startswith(UNIX_TIME_HEADER_PREFIX):
            test_start_unix_time = line.removeprefix(UNIX_TIME_HEADER_PREFIX)
        elif line.startswith(LOG_HEADER_PREFIX):
            log_name = text.rpartition("/")[2]
        elif log_name.startswith(RAY_EVENT_LOG_NAME_PREFIX) and (
            event_time_match := RAY_EVENT_TIME_PATTERN.search(line)
        ):
            if event_time_match[1] >= test_start_unix_time:
                yield log_name, line
        elif current_line_time >= test_start_time and STATE_DUMP_MARKER not in line:
            yield log_name, line


def write_evidence_page(
    directory: Path,
    test_name: str,
    log_messages: Sequence[LogMessage] = (),
    *,
    failed_test: RecordedTest | None = None,
    test_start_time: datetime | None = None,
    report_path: Path | None = None,
) -> None:
    """Write an HTML page with the diagnostics of a failed test into ``directory``.

    The page shows ``log_messages`` and the files in the directory. It also shows the failure message and application
    output of ``failed_test``. Times are shown relative to ``test_start_time``. ``report_path`` is the path of the main
    report, which the page links to.
    """
    files_by_node = _read_evidence_files(directory)
    message_rows = [
        (
            message,
            detect_log_level(message.text),
            wording.format_elapsed_seconds(message.time.timestamp(), test_start_time.timestamp())
            if test_start_time
            else "",
        )
        for message in (message._replace(text="\n".join(to_plain_text_lines(message.text))) for message in log_messages)
    ]
    page = render_template(
        "evidence",
        test=test_name,
        failed=failed_test,
        errors=find_first_error_per_node(directory),
        back=f"{quote(os.path.relpath(report_path, directory))}#{quote(get_evidence_path(test_name))}"
        if report_path
        else "",
        moments=message_rows,
        is_timed=test_start_time is not None,
        parts=files_by_node,
        has_polls=any(
            level is LogLevel.HEALTH_POLL
            for lines_by_file_name in files_by_node.values()
            for lines in lines_by_file_name.values()
            for _, level in lines
        ),
    )
    (directory / EVIDENCE_PAGE_NAME).write_text(page, encoding="utf-8")


def _read_evidence_files(directory: Path) -> dict[str, dict[str, list[tuple[str, LogLevel]]]]:
    """Read all files in an evidence directory, and pair each line with its log level.

    The result is grouped by node, then by file name. Files about the whole cluster come first.
    """
    files = [file for file in sorted(directory.glob("**/*")) if file.is_file() and file.name != EVIDENCE_PAGE_NAME]
    files_by_node: dict[str, dict[str, str]] = {}
    for file in sorted(files, key=lambda file: (file.parent != directory, file)):
        if file.name in {RAY_LOGS_FILE_NAME, JOURNAL_FILE_NAME}:
            lines_by_log: dict[str, list[str]] = {}
            for log_name, line in read_logs_since_test_start(file):
                lines_by_log.setdefault(log_name or "Ray's logs", []).append(line)
            text_by_file_name = {log_name: "\n".join(log_lines) for log_name, log_lines in lines_by_log.items()}
        else:
            text_by_file_name = {file.stem: file.read_text(encoding="utf-8", errors="replace").strip()}
        files_by_node.setdefault("Cluster" if file.parent == directory else file.parent.name, {}).update(
            text_by_file_name
        )
    return {
        node: {
            name: pair_lines_with_levels(to_plain_text_lines(text)) if text else []
            for name, text in text_by_file_name.items()
        }
        for node, text_by_file_name in files_by_node.items()
    }


def build_rerun_command(test: RecordedTest) -> str:
    """Return a shell command that reruns only this test, with the same lab settings, variables, files and seeds."""
    invocation = test.invocation
    environment = {name: os.environ.get(name, "") for name in RERUN_ENVIRONMENT_VARIABLES} | test.lab_environment
    options = [*invocation.options, *invocation.seeds, *([("--parseinclude", test.source)] if invocation.root else [])]
    program, selection = ["robot"], ("--test", glob_escape(str(test.identity)))
    if invocation.is_generated:
        selection = ("--variable", f"DYNAMICTEST:{test.suite.rpartition('.')[2]}.{test.name}")
    elif test.row or test.source.lower().endswith((".csv", ".xlsx")):  # plain robot does not know these tests
        program = ["sage-test", "run"]
        others = [word for option in options if option[0] not in OPTIONS_OF_SAGE_TEST for word in option]
        environment["ROBOT_OPTIONS"] = shlex.join(others)
        options = [option for option in options if option[0] in OPTIONS_OF_SAGE_TEST]
    env_assignments = "".join(f"{name}={shlex.quote(value)} " for name, value in environment.items() if value)
    words = [*program[1:], *(word for option in options for word in option), *selection, invocation.root or test.source]
    return f"{format_command(program[0], env_assignments)} {shlex.join(words)}"
