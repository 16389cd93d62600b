"""Parses the durations in suites, such as ``30 s``."""

from __future__ import annotations

import re
from datetime import timedelta

from robot.utils import timestr_to_secs

from sage_cli.characters import to_half_width
from SageLibrary.arguments.vocabulary import format_suggestion

TIME_UNITS = ["milliseconds", "ms", "seconds", "second", "s", "minutes", "minute", "min", "hours", "hour", "h", "days"]
DURATION_EXAMPLES = ("30 s", "1 minute", "1 min 30 s", "500 ms")

_NUMBER_PATTERN = r"(?:[0-9]+(?:\.[0-9]+)?|\.[0-9]+)"
_DURATION_PATTERN = re.compile(
    rf"{_NUMBER_PATTERN}(?:e[-+]?[0-9]+)?|[0-9]+(?::[0-5][0-9]){{1,2}}(?:\.[0-9]+)?|(?:{_NUMBER_PATTERN} *[a-zμ]+ *)+"
)
"""Matches plain seconds, a timer string such as ``1:30``, or numbers that each have a unit.

Robot's own parser is too lenient: it drops all spaces, and reads ``1 30 s`` as 130 s.
"""


def parse_timedelta(text: str | float) -> timedelta:
    """Parse a duration such as ``30 s``, ``1 minute``, ``1 min 30 s`` or ``500 ms``. A bare number means seconds.

    Raises ValueError for any other text. The message explains the mistake or suggests the closest valid unit.
    """
    normalised_text = " ".join(to_half_width(str(text)).lower().split())
    try:
        if _DURATION_PATTERN.fullmatch(normalised_text):
            return timedelta(seconds=float(timestr_to_secs(normalised_text, round_to=None)))
    except (ValueError, OverflowError):
        pass
    raise ValueError(
        f"invalid duration '{text}'{_explain_invalid_duration(normalised_text)} Times are: "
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
