"""Search an application's output for expected text."""

from __future__ import annotations

import re


def contains_text(text: str, expected: str) -> bool:
    """Return whether ``text`` contains ``expected``.

    Part of a longer number does not match. For example, 42 is not found in 142, -42 or 42.5.
    """
    lookbehind = r"(?<![0-9])(?<![0-9]\.)(?<!^-)(?<![^0-9A-Za-z]-)" if expected[:1].isdigit() else ""
    lookahead = r"(?![0-9])(?!\.0*[1-9])" if expected[-1:].isdigit() else ""
    return bool(re.search(f"{lookbehind}{re.escape(expected)}{lookahead}", text))


def explain_partial_number_match(text: str, expected: str) -> str:
    """Return a hint if ``text`` contains ``expected`` only inside a longer number, such as 42 in 1425.

    Call this function after `contains_text` has returned False. Returns "" if no hint applies.
    """
    return " (a number must match as a whole)" if expected in text else ""
