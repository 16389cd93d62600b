"""Recognises private keys and the access tokens of well-known services by their text."""

from __future__ import annotations

import re
from collections.abc import Iterator

_PEM_HEADER = rb"-----BEGIN (?:[A-Z0-9]+ )*PRIVATE KEY(?: BLOCK)?-----"
_KEY_ENDINGS_BY_PREFIX = {
    # Key data must follow, because source code that reads keys contains the header line alone.
    b"-----BEGIN ": rb"(?:[A-Z0-9]+ )*PRIVATE KEY(?: BLOCK)?-----"
    rb"(?:[\s\"'+,|>]|\\[nr]|[\w-]+: [^\n]*\n)*[A-Za-z0-9+/=]{24}",
    b"PuTTY-User-Key-File-": rb"\d: ",
    b"AGE-SECRET-KEY-1": rb"[0-9A-Z]{20}",
}
_TOKEN_ENDINGS_BY_PREFIX = {
    b"gh": rb"[pousr]_[A-Za-z0-9]{36}",
    b"github_pat_": rb"\w{60}",
    b"glpat-": rb"[\w-]{20}",
    b"hf_": rb"[A-Za-z0-9]{34}",
    b"xox": rb"[abprs]-[0-9]+-[\w-]{20}",
    b"sk": rb"-(?:ant|proj)-[\w-]{40}|-[A-Za-z0-9]{32}|_live_[A-Za-z0-9]{24}",
    b"pypi-AgE": rb"[\w-]{50}",
    b"AKIA": rb"(?![A-Z0-9]*EXAMPLE)[A-Z0-9]{16}\b",
}
"""The tokens of GitHub, GitLab, Hugging Face, Slack, model APIs, Stripe, PyPI and AWS."""
_MIN_DISTINCT_CHARACTERS = 12
"""A placeholder such as hf_xxxx... has fewer than a token."""


def begins_with_private_key(data: bytes) -> bool:
    return bool(re.match(_PEM_HEADER, data))


def contains_private_key(data: bytes) -> bool:
    """Return whether there is a private key in ``data``, even one embedded in JSON or source code."""
    return any(_search(_KEY_ENDINGS_BY_PREFIX, data))


def contains_access_token(data: bytes) -> bool:
    return any(
        len(set(match[0])) >= _MIN_DISTINCT_CHARACTERS
        and not re.search(rb"(?<!\\)[\w+/-]\Z", data[max(match.start() - 2, 0) : match.start()])
        for match in _search(_TOKEN_ENDINGS_BY_PREFIX, data)
    )


def _search(endings_by_prefix: dict[bytes, bytes], data: bytes) -> Iterator[re.Match[bytes]]:
    # One search for each literal prefix is many times faster than one search for all alternatives.
    for prefix, ending in endings_by_prefix.items():
        if prefix in data:
            yield from re.finditer(b"%b(?:%b)" % (prefix, ending), data)
