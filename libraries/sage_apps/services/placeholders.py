"""Fills the ``{{name}}`` placeholders of a request, escaping the values for a URL or JSON as needed."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from urllib.parse import quote

UNIQUE_VALUE_PLACEHOLDER = "unique"
ENV_PLACEHOLDER_PREFIX, RESPONSE_PLACEHOLDER_PREFIX = "env.", "response."
_PLACEHOLDER_PATTERN = re.compile(r"\{\{ *(\w[\w. -]*?) *\}\}")
_JSON_STRING_OR_PLACEHOLDER = re.compile(rf'"(?:[^"\\]|\\.)*"|{_PLACEHOLDER_PATTERN.pattern}')


def find_placeholder_names(*texts: str) -> list[str]:
    return [name for text in texts for name in _PLACEHOLDER_PATTERN.findall(text)]


def find_malformed_placeholders(*texts: str) -> list[str]:
    """Return the texts in double braces that are not valid placeholders, and so would be sent as they are."""
    return [
        name.strip() for text in texts for name in re.findall(r"\{\{([^{}]*)\}\}", _PLACEHOLDER_PATTERN.sub("", text))
    ]


def fill_placeholders(text: str, values: Mapping[str, str], escape: Callable[[str], str] = str) -> str:
    """Replace each ``{{name}}`` placeholder with its entry in ``values``.

    Unknown placeholders are left unchanged. The substitution is not recursive.
    """
    return _PLACEHOLDER_PATTERN.sub(lambda match: escape(values[match[1]]) if match[1] in values else match[0], text)


def fill_url_placeholders(text: str, values: Mapping[str, str]) -> str:
    return fill_placeholders(text, values, lambda value: quote(value, safe=""))


def fill_body_placeholders(text: str, values: Mapping[str, str]) -> str:
    """Replace the placeholders in a request body.

    A value is escaped if its placeholder is inside a JSON string. All other values are inserted unchanged.
    """
    try:
        json.loads(_PLACEHOLDER_PATTERN.sub("1", text))
    except (ValueError, RecursionError):
        return fill_placeholders(text, values)
    return _JSON_STRING_OR_PLACEHOLDER.sub(
        lambda part: fill_placeholders(part[0], values, str if part[1] else _escape_json), text
    )


def _escape_json(value: str) -> str:
    return json.dumps(value, ensure_ascii=False)[1:-1]
