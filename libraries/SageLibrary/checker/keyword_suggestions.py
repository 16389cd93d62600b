"""Suggests corrections for a misspelt keyword name that follows Given, When or Then."""

from __future__ import annotations

import re

from robot import running

KEYWORD_NOT_FOUND_PATTERN = re.compile(r"No keyword with name '(.*?)' found\.")


def add_keyword_suggestions(message: str) -> str:
    """Add suggestions of similar keywords to Robot's "No keyword with name" error message.

    Robot's own suggestions treat a Given, When or Then prefix as part of the keyword's name. This function looks for
    similar keywords without that prefix.
    """
    error_match, context = KEYWORD_NOT_FOUND_PATTERN.match(message), running.EXECUTION_CONTEXTS.current
    if not (error_match and context and (prefix := context.languages.bdd_prefix_regexp.match(error_match[1]))):
        return message
    unprefixed_lookup_error = context.get_runner(error_match[1][prefix.end() :]).keyword.error or ""
    suggestions = KEYWORD_NOT_FOUND_PATTERN.sub("", unprefixed_lookup_error, count=1)
    return error_match[0] + suggestions if suggestions else message
