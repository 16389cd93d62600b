"""Search an application's output for expected text."""

from __future__ import annotations

import re

GROUPED_NUMBER_PATTERN = re.compile(r"""(?<=[ \t$€£¥=:"'])[1-9]\d{0,2}(?:,\d{3})+(?!,?\d)""")
"""Matches a number with thousands separators. At the start of a line or a list, the commas may separate values."""


def contains_text(text: str, expected: str) -> bool:
    """Return whether ``text`` contains ``expected``.

    Part of a longer number does not match. For example, 42 is not found in 142, -42, 42.5 or "EUR 42,000". Nor
    does text in lower case match after the beginning of a word: "valid" is not found in "invalid".
    """
    lookbehind = r"(?<![0-9])(?<![0-9]\.)(?<!^-)(?<![^0-9A-Za-z]-)" if expected[:1].isdigit() else ""
    lookahead = r"(?![0-9])(?!\.0*[1-9])" if expected[-1:].isdigit() else ""
    commas = {
        position
        for number in GROUPED_NUMBER_PATTERN.finditer(text)
        for position in range(*number.span())
        if text[position] == ","
    }
    # A letter that ends an escape sequence or a colour code is no part of the word.
    word_start = r"(?:(?<![A-Za-z])|(?<=\\[nrt])|(?<=[\[0-9]m))" if re.match("[a-z]", expected) else ""
    return any(
        not (lookbehind and match.start() - 1 in commas) and not (lookahead and match.end() in commas)
        for match in re.finditer(f"{word_start}{lookbehind}{re.escape(expected)}{lookahead}", text)
    )


def explain_partial_number_match(text: str, expected: str) -> str:
    """Return a hint if ``text`` contains ``expected`` only inside a longer number or word, such as 42 in 1425.

    Call this function after `contains_text` has returned False. Returns "" if no hint applies.
    """
    is_inside_word = expected[:1].islower() and re.search(f"[A-Za-z]{re.escape(expected)}", text)
    rule = "a word must match from its beginning" if is_inside_word else "a number must match as a whole"
    return f" ({rule})" if expected in text else ""
