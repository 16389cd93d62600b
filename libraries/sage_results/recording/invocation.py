"""The options with which robot ran a test, as far as they are needed to run it again."""

from __future__ import annotations

import re
from dataclasses import dataclass

from sage_cli.secrets import judge_secrecy

MASK = "..."
_SECRET_VARIABLE_PATTERN = re.compile(r"^([^:]*: *secret *:).*", re.IGNORECASE | re.DOTALL)
_URL_LOGIN_PATTERN = re.compile(r"(://)[^/\s]*@.*", re.DOTALL)
_SETTING_PATTERN = re.compile(r"([^:=]*)[:=](?=(.*?)(?:[,; ] *[\w.-]+=|$))", re.DOTALL)
Option = tuple[str, str]


@dataclass(frozen=True)
class Invocation:
    """Options, each with its value. They are stored in the results, so pass each value through `mask_secret`."""

    options: tuple[Option, ...] = ()
    """The variables, files and search paths of the whole run."""
    seeds: tuple[Option, ...] = ()
    """The variables that repeat what the run drew at random."""
    root: str = ""
    """The outermost directory whose __init__ file applied to the test, if any."""
    is_generated: bool = False
    """Whether DataDriver made the test, which then does not exist when robot selects tests."""


def mask_secret(value: str) -> str:
    """Hide a variable of Robot's type Secret, a URL's login, and everything from the first possible secret on.

    This is what results may show of an option, a setting or a command line.
    """
    for pattern in (_SECRET_VARIABLE_PATTERN, _URL_LOGIN_PATTERN):
        value = pattern.sub(rf"\1{MASK}", value)
    secret = next((match for match in _SETTING_PATTERN.finditer(value) if judge_secrecy(match[1], match[2])), None)
    return value[: secret.end()] + MASK if secret else value
