"""Parses the durations in suites, such as ``30 s``."""

from __future__ import annotations

import re
from contextlib import suppress
from datetime import timedelta

from sage_cli.characters import to_half_width
from sage_harness.vocabulary.choices import format_suggestion
from sage_lab.durations import normalise_duration, read_seconds

TIME_UNITS = ["milliseconds", "ms", "seconds", "second", "s", "minutes", "minute", "min", "hours", "hour", "h", "days"]
DURATION_EXAMPLES = ("30 s", "1 minute", "1 min 30 s", "500 ms")


def parse_timedelta(text: str | float) -> timedelta:
    """Parse a duration such as ``30 s``, ``1 minute``, ``1 min 30 s`` or ``500 ms``. A bare number means seconds.

    Raises ValueError for any other text. The message explains the mistake or suggests the closest valid unit.
    """
    if (seconds := read_seconds(str(text))) is not None:
        with suppress(OverflowError):
            return timedelta(seconds=seconds)
    raise ValueError(
        f"invalid duration '{text}'{_explain_invalid_duration(normalise_duration(str(text)))} Times are: "
        f"{', '.join(DURATION_EXAMPLES)}"
    )


def is_negative(text: str) -> bool:
    """Return whether a duration string begins with a minus sign or a dash."""
    return to_half_width(text).lstrip().startswith(("-", "\u2212", "\u2013"))


def lacks_unit(text: str) -> bool:
    """Return whether a duration with several numbers is missing a unit, as in ``1 30 s`` or ``1 min 30``."""
    return bool(re.search(r"\d\s+\d|\d\s*[^\W\d_]+\s*[\d.]+\s*$", text))


def _explain_invalid_duration(text: str) -> str:
    """Explain why a duration is invalid, or suggest a valid unit. The result is appended to an error message."""
    if is_negative(text):
        return ": a time cannot be negative."
    if lacks_unit(text):
        return ": each number needs a unit."
    if re.search(r"\d[,\u3002]\d", text):
        return ": write a fraction with a point, and no separator between thousands."
    for unit in re.findall(r"[^\W\d_]+", text):
        if unit not in TIME_UNITS:
            return format_suggestion(unit, TIME_UNITS)
    return "."
