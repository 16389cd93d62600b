"""Classifies log lines by severity. Lines from routine health checks get a level of their own."""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import StrEnum

ERROR_PATTERN = re.compile(r"^(?:\[[^\]]* )?[EF] \d+ \d+\]|\b(?:ERROR|FATAL|CRITICAL)\b|^Traceback ", re.MULTILINE)
WARNING_PATTERN = re.compile(r"^(?:\[[^\]]* )?W \d+ \d+\]|\bWARN(?:ING)?\b")
JOURNAL_FAILURE_PATTERN = re.compile(r"  (?:success: False|error: )")
"""Matches the text of a journal event that reports a failure. The `moments` module produces that text."""
HEALTH_POLL_REGEX = (
    "GET /api/[^ ]* HTTP/1[.][01]. (200|404) .* .sage-cluster.$"
    "|GET /api/v0/nodes[?]detail=1&limit=10000 HTTP/1[.]1. 200 .* .Python-urllib/[0-9.]*.$"
)
"""Matches a health check in Ray's access logs, also of a path that this Ray lacks.

The cluster manager's requests are recognised by their user agent, and the test library's requests by their query
string. The pattern must work in both Python and awk.
"""


class LogLevel(StrEnum):
    ERROR = "error"
    WARNING = "warning"
    INFO = "info"
    HEALTH_POLL = "poll"


def detect_log_level(message: str) -> LogLevel:
    """Return the level of a message, which may have several lines. The default is INFO."""
    if ERROR_PATTERN.search(message) or JOURNAL_FAILURE_PATTERN.search(message):
        return LogLevel.ERROR
    if WARNING_PATTERN.search(message):
        return LogLevel.WARNING
    return LogLevel.HEALTH_POLL if re.search(HEALTH_POLL_REGEX, message) else LogLevel.INFO


def pair_lines_with_levels(lines: Iterable[str]) -> list[tuple[str, LogLevel]]:
    """Pair each log line with its level. All lines of a traceback, including the exception, are errors."""
    lines_with_levels = []
    in_traceback = False
    for line in lines:
        lines_with_levels.append((line, LogLevel.ERROR if in_traceback else detect_log_level(line)))
        in_traceback = line.startswith("Traceback ") or (in_traceback and line.startswith(" "))
    return lines_with_levels
