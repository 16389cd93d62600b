"""Select the lines of a job's output to quote in a failure message."""

from __future__ import annotations

import re

ERROR_LENGTH = 200
"""The maximum length of a quoted line."""
ANSI_ESCAPE_PATTERN = re.compile(r"\x1b\[[0-9;]*[A-Za-z]")
FORWARDED_LINE_PREFIX_PATTERN = re.compile(r"\((raylet|autoscaler|[^)]*pid=\d+)[^)]*\)(?: |$)")
"""The prefix of a line that Ray forwards from another process."""
_RAY_LOG_PATTERN = re.compile(r"\s*\[\d{4}-\S+ \S+ [DIWEC] \d+ \d+\]|\d{4}-\S+ \S+\s+[A-Z]+ \S+:\d+ -- ")
_EXCEPTION_PATTERN = re.compile(r"[\w.]*(?:Error|Exception)\b")
_TRACEBACK_HEADER = "Traceback (most recent call last):"


def get_last_line(output: str) -> str:
    """Return the last line that the job printed. If the job printed nothing, return Ray's last log line."""
    ray_lines = [line for line in _list_nonblank_lines(output) if not FORWARDED_LINE_PREFIX_PATTERN.fullmatch(line)]
    return _truncate_line((_list_application_lines(output) or ray_lines or ["nothing"])[-1])


def find_last_error(output: str) -> str:
    """Return the last exception message in a job's output, or the last line if there is no exception."""
    lines, error_index, in_traceback = _list_application_lines(output), None, False
    for index, line in enumerate(lines):
        if not line[0].isspace():
            if line != _TRACEBACK_HEADER and (in_traceback or _EXCEPTION_PATTERN.match(line)):
                error_index = index
            in_traceback = line == _TRACEBACK_HEADER
    if error_index is None:
        return get_last_line(output)
    error, *following_lines = lines[error_index:]
    if error.endswith(":"):  # Ray Train prints the cause on a later line, after more headings
        causes = (line.strip() for line in following_lines if not line.endswith(":"))
        error = f"{error} {next(causes, '')}".strip()
    return _truncate_line(error)


def find_forwarded_exception(output: str) -> str:
    """Return the last exception that Ray forwarded from a worker process, such as a replica, or an empty string."""
    lines = (
        line[prefix.end() :]
        for line in reversed(_list_nonblank_lines(output))
        if (prefix := FORWARDED_LINE_PREFIX_PATTERN.match(line))
    )
    return _truncate_line(next(filter(_EXCEPTION_PATTERN.match, lines), ""))


def _list_nonblank_lines(output: str) -> list[str]:
    return [line.rstrip() for line in ANSI_ESCAPE_PATTERN.sub("", output).splitlines() if line.strip()]


def _list_application_lines(output: str) -> list[str]:
    """Return the lines of a job's output, excluding Ray's log messages and their indented continuation lines."""
    application_lines, is_from_ray = [], False
    for line in _list_nonblank_lines(output):
        is_from_ray = bool(FORWARDED_LINE_PREFIX_PATTERN.match(line) or _RAY_LOG_PATTERN.match(line)) or (
            is_from_ray and line[0].isspace()
        )
        if not is_from_ray:
            application_lines.append(line)
    return application_lines


def _truncate_line(line: str) -> str:
    return line if len(line) <= ERROR_LENGTH else f"{line[: ERROR_LENGTH - 3]}..."
