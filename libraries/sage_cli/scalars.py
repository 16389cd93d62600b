"""Numbers and text in hand-written YAML, read as they were typed.

PyYAML implements YAML 1.1, in which ``0022`` is 18, ``1:30`` is 90 and ``3.10`` cannot be told from ``3.1``.
"""

from __future__ import annotations

import re
from datetime import date

from sage_cli.characters import half_width

MAX_CHARACTERS = 100
"""The maximum length of a number: converting a million digits takes minutes."""

_DIGITS = "[0-9]+(?:_[0-9]+)*"
_OCTAL_OR_SEXAGESIMAL = re.compile(r"[-+]?(0[0-9_]+|[0-9][0-9_]*(:[0-9]+)+(\.[0-9_]*)?)")


def is_octal_or_sexagesimal(text: str) -> bool:
    """Whether YAML 1.1 may read this text as a number in base 8 or 60."""
    return bool(_OCTAL_OR_SEXAGESIMAL.fullmatch(text))


def as_number(value: object) -> object:
    """Parse a string as a decimal number, or as hex after ``0x``. Any other value is returned unchanged."""
    if not isinstance(value, str) or len(value) > MAX_CHARACTERS:
        return value
    text = half_width(value).strip()
    if re.fullmatch(f"[-+]?{_DIGITS}", text):
        return int(text)
    if re.fullmatch("0x[0-9A-Fa-f]+", text):
        return int(text, 16)
    if re.fullmatch(rf"[-+]?({_DIGITS}(\.[0-9]*)?|\.[0-9]+)([eE][-+]?[0-9]+)?", text):
        return float(text)
    return value


def as_text(value: object) -> object:
    """Format a number, boolean or date as YAML does. Any other value is returned unchanged."""
    if type(value) in {bool, int, float} or isinstance(value, date):
        from yaml.representer import SafeRepresenter

        return SafeRepresenter().represent_data(value).value
    return value
