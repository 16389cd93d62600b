"""Shows a number as a spreadsheet's number format does, but without separators and trailing zeros."""

from __future__ import annotations

import re
from decimal import ROUND_HALF_UP, Decimal

_LITERAL = r"""(?:"[^"]*"|[\\_*].|\[\$[^]]*\]|\[[A-Za-z]+ ?\d*\]|[^0#?.,;"\\\[@/_*Gg])"""
_SECTION_PATTERN = re.compile(
    rf"({_LITERAL}*?)(General|@|(?:[#?0]+,(?=[#?0]))*[#?0]*(?:\.[#?0]+)?(?:E[+-]0+)?)({_LITERAL}*)", re.IGNORECASE
)
_TOKEN_PATTERN = re.compile(r'"([^"]*)"|\\(.)|[_*].|\[\$([^]-]*)[^]]*\]|\[[^]]*\]|(.)')
_SECTION_TEXT_PATTERN = re.compile(r'(?:"[^"]*"|\\.|[^;])+')


class UnreadableCell(str):
    """The reason why a cell's text is unknown, in place of that text."""

    __slots__ = ()


def format_number(value: float, number_format: str) -> str:
    """Return a number with the rounding, the leading zeros and the text of its format, such as "500 ms" or "00123"."""
    sections = _SECTION_TEXT_PATTERN.findall(number_format) or ["General"]
    index = 1 if value < 0 and len(sections) > 1 else 0
    if not (match := _SECTION_PATTERN.fullmatch(sections[index])) or not match[2]:
        return UnreadableCell(f"its number format {number_format} is not understood; type what the cell should show")
    before, digits, after = _read_literal(match[1]), match[2], _read_literal(match[3])
    number = Decimal(f"{abs(value):.15g}")
    if "%" in re.sub(r'"[^"]*"|\\.', "", sections[index]):
        number *= 100
    whole, _, fraction = digits.replace(",", "").partition(".")
    if not digits.strip("0#?.,") and number.adjusted() < 15:  # noqa: PLR2004 - a cell has no more digits
        number = number.quantize(Decimal(10) ** -len(fraction), ROUND_HALF_UP)
    integer, point, rest = f"{number.normalize():f}".partition(".")
    text = f"{before}{integer.zfill(whole.count('0'))}{point}{rest}{after}".strip()
    return f"-{text.strip('()-')}" if value < 0 else text


def _read_literal(text: str) -> str:
    return "".join("".join(groups) for groups in _TOKEN_PATTERN.findall(text))
