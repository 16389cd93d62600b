"""Stores the last lines of output from an application under test."""

from __future__ import annotations

from dataclasses import dataclass

from sage_results.recording.text import to_plain_text_lines, to_single_line

MAX_OUTPUT_LINES = 200
MAX_LINE_CHARACTERS = 1000
MAX_SCANNED_CHARACTERS = 1_000_000


@dataclass(frozen=True)
class ApplicationOutput:
    """The last lines of an application's output, as plain text.

    ``at`` is the monotonic time at which the output was recorded. ``omitted`` is the number of earlier lines that were
    dropped. ``failed`` is true if the keyword that recorded the output failed.
    """

    name: str
    at: float
    lines: tuple[str, ...]
    omitted: int = 0
    failed: bool = False

    @classmethod
    def from_text(cls, name: str, text: str, timestamp: float) -> ApplicationOutput:
        """Create an `ApplicationOutput` from the last lines of ``text``.

        Colour codes and control characters are removed.
        """
        text = text.rstrip()
        if not text:
            return cls(to_single_line(name), timestamp, ())
        last_lines = text[-MAX_SCANNED_CHARACTERS:].rsplit("\n", MAX_OUTPUT_LINES)[-MAX_OUTPUT_LINES:]
        lines = tuple(map(_shorten_line, to_plain_text_lines("\n".join(last_lines))))
        return cls(to_single_line(name), timestamp, lines, text.count("\n") + 1 - len(lines))


def _shorten_line(line: str) -> str:
    half_max_length = MAX_LINE_CHARACTERS // 2
    return line if len(line) <= MAX_LINE_CHARACTERS else f"{line[:half_max_length]} [...] {line[-half_max_length:]}"
