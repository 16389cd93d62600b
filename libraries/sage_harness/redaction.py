"""Removes the secrets of a run from text before it is logged or saved."""

from __future__ import annotations

import json
from collections.abc import Iterable
from urllib.parse import quote, quote_plus

REDACTION_MARKER = "[secret]"
_secrets: set[str] = set()


def list_printed_forms(value: str) -> set[str]:
    """Return a value with its JSON-escaped, URL-encoded and ``repr`` forms."""
    quoted_forms = (json.dumps(value), json.dumps(value, ensure_ascii=False), repr(value), repr(value.encode())[1:])
    url_forms = (quote(value), quote(value, safe=""), quote_plus(value))
    return {value, *url_forms, *(form[1:-1] for form in quoted_forms)} - {""}


def register_secret(value: str) -> None:
    """Register a secret for `redact` to mask. Its JSON-escaped, URL-encoded and ``repr`` forms are masked too."""
    _secrets.update(list_printed_forms(value))


def redact(text: str) -> str:
    return mask_secrets(text, _secrets.copy())


def mask_secrets(text: str, secrets: Iterable[str]) -> str:
    for secret in sorted((secret for secret in secrets if secret in text), key=len, reverse=True):
        text = text.replace(secret, REDACTION_MARKER)
    return text
