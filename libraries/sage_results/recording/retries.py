"""Reads the attempts of a test from the messages that `rebot --merge` and the RetryFailed listener leave."""

from __future__ import annotations

import html
import re

RETRY_PASSED_PATTERN = re.compile(r"^\[RETRY\] PASS on \d+\. retry\.$", re.MULTILINE)
RETRY_SKIP_SUFFIX = "\nSkipped for Retry"
"""The end of the message of a failed attempt, which RetryFailed then calls skipped."""
KNOWN_FAILURE_HEADING = "Known failure {}:\n"
"""The start of the message of a failure that a list excuses. Robot calls that test skipped."""
_KNOWN_FAILURE_PATTERN = re.compile(KNOWN_FAILURE_HEADING.format(".+"))
KNOWN_STATUS = "KNOWN"
_MERGED_PATTERN = re.compile(r'\*HTML\* <span class="merge">')
_ATTEMPT_PATTERN = re.compile(
    r'<span class="(?:new|old)-status">\w+ status:</span> <span class="\w+">(\w+)</span><br>'
    r'(?:<span class="(?:new|old)-message">\w+ message:</span> (.*?)<br>(?=<hr>|$))?',
    re.DOTALL,
)
_UNCHANGED_PATTERN = re.compile(
    r"\*HTML\* Test (?:added from merged output\.(?:<hr>)?|has been re-executed .*?(?:<hr>Original message:\n|$))(.*)",
    re.DOTALL,
)


def list_attempts(status: str, message: str) -> list[tuple[str, str]]:
    """Return the status and the plain message of each attempt in a test's result, newest first."""
    if _MERGED_PATTERN.match(message) and (attempts := _ATTEMPT_PATTERN.findall(message)):
        return [_read_status(own_status, _to_text(text)) for own_status, text in attempts]
    if match := _UNCHANGED_PATTERN.fullmatch(message):
        return list_attempts(status, f"*HTML* {match[1]}" if "merge" in match[1][:20] else _to_text(match[1]))
    return [_read_status(status, message)]


def _read_status(status: str, message: str) -> tuple[str, str]:
    if heading := _KNOWN_FAILURE_PATTERN.match(message):  # a suite's teardown may fail the test later
        return KNOWN_STATUS if status == "SKIP" else status, message[heading.end() :]
    return status, message


def _to_text(markup: str) -> str:
    return html.unescape(re.sub(r"<[^>]*>", "", markup))
