"""Converts YAML scalars to the numbers or strings that their author intended.

PyYAML implements YAML 1.1, which reads ``0022`` as 18, ``1:30`` as 90 and ``3.10`` as 3.1.
"""

from __future__ import annotations

import re
from datetime import date

from sage_cli.characters import to_half_width

MAX_NUMERIC_STRING_LENGTH = 100
"""The maximum length of a numeric string. Without a limit, parsing a million digits would take minutes."""

_DIGITS_PATTERN = "[0-9]+(?:_[0-9]+)*"
_OCTAL_OR_SEXAGESIMAL_PATTERN = re.compile(r"[-+]?(0[0-9_]+|[0-9][0-9_]*(:[0-9]+)+(\.[0-9_]*)?)")


def is_octal_or_sexagesimal(text: str) -> bool:
    """Return whether YAML 1.1 may read this text as a number in base 8 or base 60."""
    return bool(_OCTAL_OR_SEXAGESIMAL_PATTERN.fullmatch(text))


def coerce_to_number(value: object) -> object:
    """Convert a decimal or ``0x`` hexadecimal string to a number. Return any other value unchanged."""
    if not isinstance(value, str) or len(value) > MAX_NUMERIC_STRING_LENGTH:
        return value
    text = to_half_width(value).strip()
    if re.fullmatch(f"[-+]?{_DIGITS_PATTERN}", text):
        return int(text)
    if re.fullmatch("0x[0-9A-Fa-f]+", text):
        return int(text, 16)
    if re.fullmatch(rf"[-+]?({_DIGITS_PATTERN}(\.[0-9]*)?|\.[0-9]+)([eE][-+]?[0-9]+)?", text):
        return float(text)
    return value


def format_yaml_scalar(value: object) -> object:
    """Format a number, boolean or date as YAML does. Any other value is returned unchanged."""
    if type(value) in {bool, int, float} or isinstance(value, date):
        from yaml.representer import SafeRepresenter

        return SafeRepresenter().represent_data(value).value
    return value
