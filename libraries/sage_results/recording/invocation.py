"""The options with which robot ran a test, as far as they are needed to run it again."""

from __future__ import annotations

import re
from dataclasses import dataclass

MASK = "..."
_SECRET_VARIABLE_PATTERN = re.compile(r"^([^:]*: *secret *:).*", re.IGNORECASE | re.DOTALL)
_URL_LOGIN_PATTERN = re.compile(r"(://)[^/\s]*@.*", re.DOTALL)
_KEY_VARIABLE_PATTERN = re.compile(r"^([^:]*?key\s*[:=]).*", re.IGNORECASE | re.DOTALL)
_CREDENTIAL_PATTERN = re.compile(
    r"((?:password|passwd|passphrase|secret|token|credential|authorization|(?:api|access|private)[ _-]?key)"
    r"[^:=]*[:=]).*",
    re.IGNORECASE | re.DOTALL,
)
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
    """Hide a variable of Robot's type Secret, anything that is named like a credential, and a URL's login.

    This is the one rule for what results may show of an option, a setting or a command line.
    """
    for pattern in (_SECRET_VARIABLE_PATTERN, _KEY_VARIABLE_PATTERN, _CREDENTIAL_PATTERN, _URL_LOGIN_PATTERN):
        value = pattern.sub(rf"\1{MASK}", value)
    return value
