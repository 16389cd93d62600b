"""Parses arguments that have a fixed set of valid values, and suggests corrections for misspelt values."""

from __future__ import annotations

import difflib
import re
import unicodedata
from collections.abc import Callable, Iterable
from enum import Enum
from functools import lru_cache
from typing import TypeVar

from sage_cli.characters import to_half_width
from sage_cli.chinese_words import translate_name

EnumT = TypeVar("EnumT", bound=Enum)
MAX_LISTED_VALUES = 12  # the maximum number of valid values that an error lists


@lru_cache(maxsize=4096)
def normalise_name(text: str) -> str:
    """Normalise a name for comparison: convert it to lower case, and turn hyphens and underscores into spaces.

    Full-width characters become ASCII. The minus sign in a text such as ``within -5 s`` is kept.
    """
    text = unicodedata.normalize("NFC", text)
    return " ".join(re.split(r"(?:[\s_]|(?<!\s)-|-(?![\d.]))+", to_half_width(text).strip().lower()))


def format_suggestion(text: str, candidates: Iterable[str], *, keep_separators: bool = False) -> str:
    """Return a spelling suggestion for ``text``, formatted as the ending of an error message.

    The ending is "; did you mean 'X'?" if a candidate resembles ``text``, and "." otherwise. Set ``keep_separators`` to
    preserve hyphens and underscores when comparing names such as ``worker-1``.
    """
    similar_words = difflib.get_close_matches(
        text.strip().lower() if keep_separators else normalise_name(text), list(candidates), n=1
    )
    return f"; did you mean '{similar_words[0]}'?" if similar_words else "."


def format_enum_member(member: Enum) -> str:
    """Return the text that stands for an enum member in a suite.

    This is the member's value if the value is a string, and the member's name otherwise.
    """
    return normalise_name(member.value if isinstance(member.value, str) else member.name)


def make_enum_converter(enum_type: type[EnumT], type_name: str, *chinese_sections: str) -> Callable[[str], EnumT]:
    """Build a Robot argument converter that accepts an enum's values and member names.

    The converter raises ValueError for other text. The error message refers to the enum as ``type_name``, such as
    "fault". It also accepts the Chinese names in these sections of words.yaml.
    """

    def parse_member(text: str) -> EnumT:
        text = translate_name(text, *chinese_sections)
        for name, member in (*enum_type.__members__.items(), *((member.name, member) for member in enum_type)):
            if normalise_name(text) in {format_enum_member(member), normalise_name(name)}:
                return member
        valid_values = [format_enum_member(member) for member in enum_type]
        values_hint = (
            f"Known: {', '.join(valid_values)}"
            if len(valid_values) <= MAX_LISTED_VALUES
            else "'sage-lab vocabulary' lists all"
        )
        raise ValueError(f"unknown {type_name} '{text}'{format_suggestion(text, valid_values)} {values_hint}")

    parse_member.__doc__ = f"A {type_name}: {', '.join(format_enum_member(member) for member in enum_type)}."
    return parse_member
