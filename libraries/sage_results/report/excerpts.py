"""Decides which lines of a long text the HTML report shows, and which lines it collapses."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import NamedTuple

from sage_results.recording.text import to_plain_text_lines
from sage_results.report.tracebacks import STACK_FRAME_PATTERN, find_exception_line_indexes

VISIBLE_MESSAGE_HEAD_LINES, VISIBLE_MESSAGE_TAIL_LINES = 12, 4
VISIBLE_OUTPUT_TAIL_LINES = 20
LINES_BEFORE_EXCEPTION, LINES_AFTER_EXCEPTION = 4, 2
MIN_LINES_TO_COLLAPSE = 3
"""The minimum number of lines to collapse. Hiding fewer lines would save no space, because of the expand button."""


class Excerpt(NamedTuple):
    """A block of consecutive lines that the report either shows or collapses."""

    lines: list[str]
    is_collapsed: bool


def split_message_into_excerpts(message: str) -> list[Excerpt]:
    """Split a failure message into visible and collapsed blocks.

    The first lines, the last lines and the end of each traceback stay visible.
    """
    lines = to_plain_text_lines(message)
    first_frame_index = next(
        (index for index, line in enumerate(lines) if STACK_FRAME_PATTERN.search(line)), len(lines)
    )
    head_line_count = max(1, min(VISIBLE_MESSAGE_HEAD_LINES, first_frame_index))
    return _split_into_excerpts(lines, head_line_count, VISIBLE_MESSAGE_TAIL_LINES, find_exception_line_indexes(lines))


def split_output_into_excerpts(lines: Sequence[str]) -> list[Excerpt]:
    """Split an application's output into visible and collapsed blocks.

    The last lines and the end of the last traceback stay visible.
    """
    return _split_into_excerpts(lines, 0, VISIBLE_OUTPUT_TAIL_LINES, find_exception_line_indexes(lines)[-1:])


def _split_into_excerpts(
    lines: Sequence[str], head_line_count: int, tail_line_count: int, exception_indexes: Sequence[int]
) -> list[Excerpt]:
    visible_indexes = {*range(head_line_count), *range(len(lines) - tail_line_count, len(lines))}
    for index in exception_indexes:
        visible_indexes.update(range(index - LINES_BEFORE_EXCEPTION, index + LINES_AFTER_EXCEPTION + 1))
    excerpts: list[Excerpt] = []
    for is_shown, indexes in groupby(range(len(lines)), visible_indexes.__contains__):
        excerpt_lines = [lines[index] for index in indexes]
        is_collapsed = not is_shown and len(excerpt_lines) >= MIN_LINES_TO_COLLAPSE
        if excerpts and not is_collapsed and not excerpts[-1].is_collapsed:
            excerpts[-1].lines.extend(excerpt_lines)
        else:
            excerpts.append(Excerpt(excerpt_lines, is_collapsed))
    return excerpts
