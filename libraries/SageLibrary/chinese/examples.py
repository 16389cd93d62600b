"""Translates the examples in keyword documentation into Chinese."""

from __future__ import annotations

import re

from sage_harness.vocabulary.target import AND
from SageLibrary.translation.words import load_translations

_KEYWORDS_WITH_FREE_TEXT_ARGS = {"Json Output Should Contain Value", "Start Background Operation"}
"""Keywords whose example arguments must stay in English.

These arguments are free text, such as ``running`` or ``add``, that could be mistaken for translatable values.
"""
_CHINESE_TIME_UNITS = {"ms": "毫秒", "s": "秒", "min": "分钟", "minute": "分钟", "minutes": "分钟", "hours": "小时"}
_DURATION_PATTERN = re.compile(rf"(\d+) ({'|'.join(_CHINESE_TIME_UNITS)})$")


def translate_examples(doc: str) -> str:
    """Extract the example rows from a keyword's English documentation and translate them into Chinese."""
    rows = [line[2:-2].split(" | ") for line in doc.splitlines() if line.startswith("| ")]
    return "\n".join(f"| {' | '.join(_translate_row(cells))} |" for cells in rows)


def _translate_row(cells: list[str]) -> list[str]:
    keyword_index = 1 if cells[0].endswith("=") else 0  # after the variable that is assigned
    name, arguments = cells[keyword_index], cells[keyword_index + 1 :]
    if name not in load_translations().keywords:  # a keyword of another library
        return cells
    if name not in _KEYWORDS_WITH_FREE_TEXT_ARGS:
        arguments = [_translate_argument(cell) for cell in arguments]
    return [*cells[:keyword_index], load_translations().keywords[name][0], *arguments]


def _translate_argument(cell: str) -> str:
    name, equals_sign, value = cell.partition("=")
    if equals_sign and name in load_translations().arguments:
        return f"{load_translations().arguments[name]}={_translate_value(value)}"
    return AND.join(map(_translate_value, cell.split(AND)))


def _translate_value(text: str) -> str:
    translations = load_translations()
    tables = (
        translations.faults,
        translations.operations,
        translations.targets,
        translations.workloads,
        translations.promises,
        translations.choices,
    )
    for table in (*tables, translations.states, translations.supervised_states, translations.problems):
        if text in table:
            return table[text]
    for english_term, chinese_term in (translations.promises | translations.comparisons).items():
        text = re.sub(rf"^{english_term}(?= \d)", chinese_term, text)
    return _DURATION_PATTERN.sub(lambda match: f"{match[1]} {_CHINESE_TIME_UNITS[match[2]]}", text)
