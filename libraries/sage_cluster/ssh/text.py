"""Escapes control characters in the output of nodes, so that a terminal does not interpret them."""

from __future__ import annotations

import re
import unicodedata

POSSIBLE_CONTROL_CHAR_PATTERN = re.compile(r"[^\n\t -~]")
"""Matches any character except printable ASCII, newline and tab.

Only these characters need a Unicode category lookup, which keeps long logs fast to process.
"""
UNICODE_CONTROL_CATEGORIES = {"Cc", "Cf", "Cs", "Zl", "Zp"}  # control, format, surrogate, line and paragraph separator


def escape_control_characters(text: str) -> str:
    """Replace control characters with escapes such as ``\\x1b``. Newlines and tabs are kept."""
    return POSSIBLE_CONTROL_CHAR_PATTERN.sub(
        lambda match: (
            ascii(match[0])[1:-1] if unicodedata.category(match[0]) in UNICODE_CONTROL_CATEGORIES else match[0]
        ),
        text.replace("\r\n", "\n"),
    )
