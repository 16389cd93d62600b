"""Removes the secrets of a run from text before it is logged or saved."""

from __future__ import annotations

import json
from urllib.parse import quote

MASK = "[secret]"
_secrets: set[str] = set()


def register_secret(value: str) -> None:
    """Mask this value from now on, also in the forms that it takes in JSON, a URL or a traceback."""
    _secrets.update(filter(None, (value, json.dumps(value)[1:-1], quote(value, safe=""), repr(value)[1:-1])))


def redact(text: str) -> str:
    for secret in sorted(_secrets, key=len, reverse=True):
        text = text.replace(secret, MASK)
    return text
