"""Finds the cells of a test that Robot accepts, but does not use as their author meant."""

from __future__ import annotations

import linecache
import re
from collections.abc import Iterable, Iterator

from robot import running
from robot.libraries.BuiltIn import BuiltIn
from robot.utils import normalize

_CELL_SEPARATOR_PATTERN = re.compile(r"\s{2,}|\t")
_COMPARISON_PATTERN = re.compile(r"[<>]=?|[=!]=")
_COMMENTED_VALUE_PATTERN = re.compile(r"\S\s{2,}(#[^\s#]+)\s{2,}\S")


def find_keyword(name: str) -> running.KeywordImplementation:
    return running.EXECUTION_CONTEXTS.current.get_runner(name, recommend_on_failure=False).keyword


def find_lost_cells(test: running.TestCase) -> Iterator[tuple[running.TestCase | running.Keyword, str]]:
    """Yield the place and the description of each such slip in a test."""
    later_lines = test.doc.splitlines()[1:]
    for setting, cells in (
        ("[Documentation]", [_CELL_SEPARATOR_PATTERN.split(line.strip())[0] for line in later_lines]),
        ("[Tags]", test.tags),
    ):
        for cell in filter(_is_keyword, cells):
            yield test, f"'{cell}' is part of {setting}, so it does not run as a step; give it a line without '...'"
    items = list(_list_items(test.body))
    names = (
        name
        for item in items
        for name in ([item.name] if isinstance(item, running.Var) else getattr(item, "assign", None) or ())
    )
    assigned = {normalize(name.rstrip("= ")[1:], "_") for name in names}
    for step in (item for item in items if isinstance(item, running.Keyword)):
        cells = [cell for cell in step.args if isinstance(cell, str)]
        for cell in cells:
            if re.fullmatch(r"\{[^\W\d][\w ]*\}", cell) and (normalize(cell, "_") in assigned or _is_variable(cell)):
                yield step, f"'{cell}' is plain text; write '${cell}' for the variable"
        is_condition = normalize(step.name or "", "_").endswith(("shouldbetrue", "shouldnotbetrue"))
        if is_condition and cells[1:] and _COMPARISON_PATTERN.match(cells[1]):
            yield step, f"'{cells[1]}' is the failure's message, not part of the condition; put one space before it"
        if match := _COMMENTED_VALUE_PATTERN.search(linecache.getline(str(step.source), step.lineno or 0)):
            yield step, f"'{match[1]}' begins a comment, so the cells after it are ignored; write '\\{match[1]}'"


def _is_keyword(text: str) -> bool:
    """Return whether a text names a keyword. A single word, such as the tag "log", is taken for none."""
    is_phrase = (" " in text or not text.isascii()) and "{" not in text
    return is_phrase and not isinstance(find_keyword(text), running.InvalidKeyword)


def _is_variable(text: str) -> bool:
    return f"${text}" in BuiltIn().get_variables()


def _list_items(body: Iterable[object]) -> Iterator[object]:
    for item in body:
        yield item
        yield from _list_items(getattr(item, "body", ()))
