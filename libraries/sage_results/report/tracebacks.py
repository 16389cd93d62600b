"""Finds the exception at the end of a Python traceback in a message or a log."""

from __future__ import annotations

import re
from collections.abc import Sequence

TRACEBACK_HEADER = "Traceback (most recent call last):"
STACK_FRAME_PATTERN = re.compile(r'File "[^"]*", line \d+')
CHAINED_EXCEPTION_PHRASES = ("During handling of the above exception", "The above exception was the direct cause")


def find_exception_line_indexes(lines: Sequence[str]) -> list[int]:
    """Return the index of each traceback's exception line, such as "ValueError: bad input".

    For chained exceptions, only the last one is included. Tracebacks are recognised by their ``File "...", line N``
    lines, so the "Traceback" header may be missing. Lines may have a prefix, such as the one that Ray adds to the
    output of workers.
    """
    indexes: list[int] = []
    frame_line_prefix = None
    follows_traceback_header = True
    follows_chaining_phrase = False
    for index, line in enumerate(lines):
        if frame_match := STACK_FRAME_PATTERN.search(line):
            if frame_line_prefix is None and indexes and (follows_chaining_phrase or not follows_traceback_header):
                indexes.pop()
            frame_line_prefix, follows_traceback_header, follows_chaining_phrase = (
                line[: frame_match.start()],
                False,
                False,
            )
        elif TRACEBACK_HEADER in line:
            frame_line_prefix, follows_traceback_header = None, True
        elif any(phrase in line for phrase in CHAINED_EXCEPTION_PHRASES):
            follows_chaining_phrase = True
        elif frame_line_prefix is not None and len(line[: len(frame_line_prefix)].rstrip()) > len(
            frame_line_prefix.rstrip()
        ):
            indexes.append(index)  # the first line that is indented less than the frames
            frame_line_prefix = None
    return indexes


def find_last_exception_line(lines: Sequence[str]) -> str:
    """Return the exception line of the last traceback in ``lines``, or an empty string if there is no traceback."""
    indexes = find_exception_line_indexes(lines)
    return lines[indexes[-1]].strip() if indexes else ""
