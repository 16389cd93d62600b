"""Suggests keywords for a mistyped name behind Given, When or Then."""

from __future__ import annotations

import re

from robot import running

NOT_FOUND = re.compile(r"No keyword with name '(.*?)' found\.")


def with_suggestions(message: str) -> str:
    """Add Robot's suggestions for the name without its prefix. Robot itself compares the whole name."""
    missing, context = NOT_FOUND.match(message), running.EXECUTION_CONTEXTS.current
    if not (missing and context and (prefix := context.languages.bdd_prefix_regexp.match(missing[1]))):
        return message
    error = context.get_runner(missing[1][prefix.end() :]).keyword.error or ""
    suggestions = NOT_FOUND.sub("", error, count=1)
    return missing[0] + suggestions if suggestions else message
