"""Helpers for Unicode characters that are easily mistaken for ASCII.

Input methods, word processors and web pages produce such characters.
"""

from __future__ import annotations

import unicodedata

NON_ASCII_SPACES = "\u00a0\u1680\u2000-\u200a\u202f\u205f\u3000"
"""Non-ASCII spaces, for use in a regex character class."""
ZERO_WIDTH_CHARACTERS = "\u00ad\u200b\u200e\u200f\u202a-\u202e\u2060\ufeff"
"""Zero-width characters, for use in a regex character class."""

_FULL_WIDTH_TO_ASCII = {code: code - 0xFEE0 for code in range(0xFF01, 0xFF5F)} | {0x3000: 0x20, 0xA0: 0x20}
_ASCII_BY_LOOKALIKE = {
    **dict.fromkeys("\u201c\u201d", '"'),
    **dict.fromkeys("\u2018\u2019", "'"),
    **dict.fromkeys("\u2013\u2014\u2212", "-"),
    "\u3010": "[",
    "\u3011": "]",
    "\u3002": ".",
    "\u2026": "...",
    "\uffe5": "$",
}


def to_half_width(text: str) -> str:
    """Replace full-width letters, digits, punctuation and spaces with their ASCII equivalents."""
    return text.translate(_FULL_WIDTH_TO_ASCII)


def describe_character(character: str) -> str:
    """Return a character's code point and name, such as ``U+00A0 (no-break space)``."""
    return f"U+{ord(character):04X} ({unicodedata.name(character, 'unnamed').lower()})"


def suggest_correction(character: str) -> str:
    """Return advice on how to fix a non-ASCII character that was typed by mistake."""
    if character.isspace():
        return "replace it with ordinary spaces"
    replacement = _ASCII_BY_LOOKALIKE.get(character, to_half_width(character))
    return f"replace it with the ASCII {replacement}" if replacement.isascii() else "delete it"
