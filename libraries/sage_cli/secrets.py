"""The one rule that decides whether a setting is secret, and the placeholder that keeps a secret out of a file."""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from enum import IntEnum

from sage_cli.secret_formats import contains_access_token, contains_private_key

MIN_SECRET_LENGTH = 6
"""Shorter text occurs by chance, as in a process id, so masking it would change the output that a test checks."""
URL_PASSWORD_PATTERN = re.compile(r"://[^/:@\s]*:([^/\s]+)@")
PLACEHOLDER_PATTERN = re.compile(r"\{\{ *env\.(\w[\w.-]*) *\}\}")
"""Matches ``{{env.NAME}}``, which stands for a variable of the controller."""

# These match a name as `_split_words` writes it.
_PASSWORD_NAME = r"(pass(word|wd|phrase)|secret)s?|pass|pwd|credentials?"  # noqa: S105 - a pattern
_POSSIBLE_NAME = (
    rf"({_PASSWORD_NAME}|tokens?|keys?|auth|authorization|cookies?|jwt)\d*\b|password|secret|session( ?id)?$"
)
_CERTAIN_NAME = (
    r"(pass(word|wd|phrase)|secret|token|\w (pass|pwd)|authorization|cookie"
    r"|(api|access|account|secret|private|license|signing|encryption) ?key)$"
)
_DESCRIBING_NAME = r" (rate|ratio|count|size|length|limit|timeout|mode|type|path|file|dir)$"
_ORDINARY_NAME = (
    r"\b(bos|eos|pad|unk|sep|cls|mask|stop) token$"
    r"|\b(primary|foreign|sort|partition|cache|object|public|idempotency) key$"
)
_NO_VALUE = r"(?i)|true|false|yes|no|on|off|none|null|(en|dis)abled"
_NUMBER_OR_MARKER = r"-?(\d{1,5}|\d*\.\d+)([eE]-?\d+)?|<[^<>\s]+>|\[\w+\]"
_PATH_OR_REFERENCE = r"(~|\.\.?|/[a-z]+)/\S*|\$\w+|\$\{\w+\}"
_RANDOM_TEXT = r"(?<![A-Za-z0-9])(?=[A-Za-z]*\d)(?=\d*[A-Za-z])[A-Za-z0-9]{12}"
_INNER_SETTING = r"(?:^|[\s;&?])([A-Za-z_]+) ?= ?([^\s;&]+)"
"""Matches a part of a connection string or of a query."""


class Secrecy(IntEnum):
    """A possible secret is hidden wherever settings are shown. A certain one is also refused as a literal."""

    NONE = 0
    POSSIBLE = 1
    CERTAIN = 2


def judge_secrecy(name: str, value: str | None = None) -> Secrecy:
    """Return how secret a setting is. Without a ``value``, the name alone decides."""
    if value is not None and _holds_secret(value):
        return Secrecy.CERTAIN
    words = _split_words(name)
    if not re.search(_POSSIBLE_NAME, words) or re.search(f"{_DESCRIBING_NAME}|{_ORDINARY_NAME}", words):
        return Secrecy.NONE
    is_certain = bool(re.search(_CERTAIN_NAME, words))
    if value is None:
        return Secrecy.CERTAIN if is_certain else Secrecy.POSSIBLE
    value, is_password = value.strip(), re.search(_PASSWORD_NAME, words)
    if re.fullmatch(_NO_VALUE, value) or (not is_password and re.fullmatch(_NUMBER_OR_MARKER, value)):
        return Secrecy.NONE
    is_certain |= words.endswith(" key") and bool(re.search(_RANDOM_TEXT, value))
    return Secrecy.CERTAIN if is_certain and _is_literal(value) else Secrecy.POSSIBLE


def read_named_secrets(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the controller's variables that the values name as ``{{env.NAME}}``. Raises ValueError, with no value."""
    secrets = {}
    for name, text in environment.items():
        for source in PLACEHOLDER_PATTERN.findall(text):
            secrets[source] = value = os.environ.get(source, "")
            if not value.strip():
                raise ValueError(f"{name} needs the environment variable {source}, which is unset or empty; export it")
            if value.encode(errors="replace").decode() != value:
                raise ValueError(
                    f"the environment variable {source} is not UTF-8 text; encode it, for example as base64"
                )
    return secrets


def fill_placeholders(text: str, secrets: Mapping[str, str]) -> str:
    return PLACEHOLDER_PATTERN.sub(lambda match: secrets[match[1]], text)


def _split_words(name: str) -> str:
    return " ".join(re.findall(r"[a-z0-9]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()))


def _is_literal(value: str) -> bool:
    is_reference = re.fullmatch(_PATH_OR_REFERENCE, value) or PLACEHOLDER_PATTERN.search(value)
    return len(value.strip()) >= MIN_SECRET_LENGTH and not is_reference


def _holds_secret(value: str) -> bool:
    """Return whether a value shows by itself that it is secret: a known format, or a password in an address."""
    data = value.encode(errors="replace")
    return (
        contains_access_token(data)
        or contains_private_key(data)
        or any(map(_is_literal, URL_PASSWORD_PATTERN.findall(value)))
        or any(
            judge_secrecy(f"inner {name}", text.partition("=")[0]) is Secrecy.CERTAIN
            for name, text in re.findall(_INNER_SETTING, value)
        )
    )
