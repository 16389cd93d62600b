"""Read the secrets that an application's environment names as ``{{env.NAME}}``. No message includes a value."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Self
from urllib.parse import unquote

from robot.api import logger

from sage_apps.observers.advice import KEEPALIVE_ENV_VAR
from sage_cli.secrets import (
    MIN_SECRET_LENGTH,
    PLACEHOLDER_PATTERN,
    URL_PASSWORD_PATTERN,
    Secrecy,
    fill_placeholders,
    judge_secrecy,
    read_named_secrets,
)
from sage_harness.redaction import list_printed_forms, mask_secrets, register_secret

VARIABLES_READ_BY_LAB = frozenset({"PATH", "PYTHONPATH", KEEPALIVE_ENV_VAR})
_MISTYPED_PLACEHOLDER_PATTERN = re.compile(r"\{\{ *env[^a-z}]|\{ *env\.", re.IGNORECASE)


@dataclass(frozen=True)
class Secrets:
    """An application's secrets, by the name of the controller's variable, and the texts that would reveal them."""

    values: Mapping[str, str] = field(repr=False)
    printed_forms: frozenset[str] = field(repr=False)

    @classmethod
    def load(cls, environment: Mapping[str, str]) -> Self:
        """Read the secrets, and mask them in all later output. Raises ValueError if one is unset or unusable."""
        values = read_named_secrets(environment)
        if short := [source for source, value in values.items() if len(value.strip()) < MIN_SECRET_LENGTH]:
            raise ValueError(
                f"the environment variable {short[0]} has fewer than {MIN_SECRET_LENGTH} characters, too few to be "
                "masked; choose a longer secret, or write the value itself"
            )
        parts = {part for value in values.values() for part in _list_revealing_parts(value)}
        for part in parts:
            register_secret(part)
        return cls(values, frozenset(form for part in parts for form in list_printed_forms(part)))

    def fill(self, text: str) -> str:
        return fill_placeholders(text, self.values)

    def mask(self, text: str) -> str:
        return mask_secrets(text, self.printed_forms)


def names_secret(text: str) -> bool:
    return bool(PLACEHOLDER_PATTERN.search(text))


def refuse_secret_in(name: str, text: str) -> None:
    """Raise ValueError if a variable that configures the nodes names a secret."""
    if names_secret(text):
        raise ValueError(f"{name} configures the nodes, so it cannot be a secret; write its value itself")


def refuse_literal_secrets(environment: Mapping[str, str]) -> None:
    """Raise ValueError for a value that looks like a secret, and is long enough to be passed as one."""
    for name, text in environment.items():
        if judge_secrecy(name, text) is Secrecy.CERTAIN:
            raise ValueError(
                f"{name} looks like a secret, and its value would appear in results and command lines; "
                f"export it, and write {name}={{{{env.{name}}}}}"
            )


def check_environment(environment: Mapping[str, str]) -> None:
    """Raise ValueError for a literal secret, and warn of a mistyped placeholder."""
    refuse_literal_secrets(environment)
    for name, text in environment.items():
        assignment = f"{name}={{{{env.{name}}}}}"
        if _MISTYPED_PLACEHOLDER_PATTERN.search(PLACEHOLDER_PATTERN.sub("", text)):
            logger.warn(f"the braces in {name} reach the application as they are; write a secret as {assignment}")


def _list_revealing_parts(value: str) -> set[str]:
    """Return a secret, and the parts of it that get printed alone. Ray puts a prefix before each line of a task."""
    passwords = URL_PASSWORD_PATTERN.findall(value)
    parts = (value, *value.splitlines(), re.sub(r"^(Bearer|Basic) +", "", value), *passwords, *map(unquote, passwords))
    return {part.strip() for part in parts if len(part.strip()) >= MIN_SECRET_LENGTH}
