"""Finds a named argument that has joined the previous cell, because only one space precedes it."""

from __future__ import annotations

import re
from dataclasses import dataclass

from robot import running

from sage_harness.vocabulary.checks import find_keyword_call

_QUOTED_TEXT_OR_VARIABLE = re.compile(r""""[^"]*"|(?<!\w)'[^']*'|[$@&%]\{[^}]*\}""")
_REQUEST_ARGUMENTS = ("ask", "read_back")
_ANSWER_CHECKS = ("expect", "expect_upgraded", "read_back", "results", "check", "check_during")
"""A lost one of these would let a wrong answer pass."""


@dataclass(frozen=True)
class JoinedArgument:
    """``is_certain`` is false where the text may be meant, as in the command ``python train.py timeout=30``."""

    name: str
    is_certain: bool

    def __str__(self) -> str:
        return (
            f"'{self.name}=' follows a single space, so it is text of the previous cell; "
            f"put two spaces before it, or write '{self.name}\\=' if it is text"
        )


def find_joined_argument(step: running.Keyword, keyword: running.LibraryKeyword) -> JoinedArgument | None:
    """Return an argument of a SageLibrary keyword that the step lacks, but names in the middle of a cell."""
    cells = [_QUOTED_TEXT_OR_VARIABLE.sub("_", cell) for cell in step.args if isinstance(cell, str)]
    cell_names = [cell.partition("=")[0] if "=" in cell else "" for cell in cells]
    positional_count = sum(name not in keyword.args.named for name in cell_names)
    missing_names = set(keyword.args.named) - {*cell_names, *keyword.args.positional[:positional_count]}
    joined = []
    for cell_name, cell in zip(cell_names, cells, strict=True):
        for name in re.findall(r"\s(\w+)=(?!=)", cell):
            if name in missing_names and (call := find_keyword_call(keyword, (), {cell_name: "", name: ""})):
                english_cell_name, english_name = call.kwargs
                is_request = english_cell_name in _REQUEST_ARGUMENTS and "?" not in cell
                joined.append(JoinedArgument(name, is_request or english_name in _ANSWER_CHECKS))
    return max(joined, key=lambda argument: argument.is_certain, default=None)
