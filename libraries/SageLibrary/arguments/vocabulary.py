"""Arguments with a fixed set of values, and suggestions for misspelt ones."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Iterable
from enum import Enum
from typing import TypeVar

from sage_cli.characters import half_width

Word = TypeVar("Word", bound=Enum)
MAX_LISTED = 12  # the most words that an error lists


def plain(text: str) -> str:
    """Normalise case, separators and full-width characters for comparison. A minus sign is kept."""
    return " ".join(re.split(r"(?:[\s_]|(?<!\s)-|-(?![\d.]))+", half_width(text).strip().lower()))


def nearest(text: str, words: Iterable[str], *, joined: bool = False) -> str:
    """A suggestion of the closest word, if there is one, phrased as the end of a sentence.

    ``joined``: the words are names with hyphens of their own.
    """
    near = difflib.get_close_matches(text.strip().lower() if joined else plain(text), list(words), n=1)
    return f"; did you mean '{near[0]}'?" if near else "."


def word_of(member: Enum) -> str:
    """An enum member's spelling in a suite: its value if that is a string, else its name."""
    return plain(member.value if isinstance(member.value, str) else member.name)


def reader_of(words: type[Word], what: str) -> Callable[[str], Word]:
    """Robot's converter for this enum, by value or member name. Its ValueError calls the set ``what``."""

    def read(text: str) -> Word:
        for name, word in words.__members__.items():
            if plain(text) in {word_of(word), plain(name)}:
                return word
        known = [word_of(word) for word in words]
        others = f"Known: {', '.join(known)}" if len(known) <= MAX_LISTED else "'sage-lab vocabulary' lists all"
        raise ValueError(f"unknown {what} '{text}'{nearest(text, known)} {others}")

    read.__doc__ = f"A {what}: {', '.join(word_of(word) for word in words)}."
    return read
