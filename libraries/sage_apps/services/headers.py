"""Parse the HTTP headers given in a test suite, and load the secrets that they refer to.

Error messages never include a header's value.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping

from sage_apps.services.placeholders import ENV_PLACEHOLDER_PREFIX, find_placeholder_names
from sage_cli.secrets import Secrecy, judge_secrecy
from sage_harness.redaction import register_secret

_HEADER_SEPARATOR = re.compile(r"[\r\n]+|;\s*(?=[\w-]+:)")


def parse_headers(text: str) -> dict[str, str]:
    """Parse HTTP headers written as ``Name: value; Other: value``.

    Raises ValueError if a header is invalid or contains a hard-coded credential.
    """
    headers: dict[str, str] = {}
    for position, entry in enumerate(filter(str.strip, _HEADER_SEPARATOR.split(text)), start=1):
        if not (match := re.fullmatch(r"([\w-]+):\s*(.*)", entry.strip(), re.ASCII)):
            raise ValueError(f"header {position} is not 'Name: value'; write headers=Accept: text/csv; X-Shop: east")
        name, value = match[1].title(), match[2]
        if name in headers:
            raise ValueError(f"the header {name} is given twice; join its values with a comma")
        if _is_credential(name, value) and not find_placeholder_names(value):
            raise ValueError(
                f"the value of the header {name} would appear in logs; "
                "put it in an environment variable, and write {{env.NAME}} in its place"
            )
        headers[name] = value
    return headers


def _is_credential(name: str, value: str) -> bool:
    """Return whether a header is a credential, also if its value is short. A server takes it for one."""
    secrecy = judge_secrecy(name, value)
    return bool(secrecy) and Secrecy.CERTAIN in (secrecy, judge_secrecy(name))


def find_credential_placeholders(headers: Mapping[str, str]) -> list[str]:
    """Return the names of the placeholders in headers such as Authorization. Their values are secret."""
    return find_placeholder_names(*(text for name, text in headers.items() if judge_secrecy(name)))


def load_env_secrets(*texts: str) -> dict[str, str]:
    """Read the environment variable for each ``{{env.NAME}}`` placeholder in the texts of a request.

    The values are returned, and are masked in all later output. Raises ValueError if a variable is unset or is not a
    single printable line.
    """
    secrets = {}
    for name in (name for name in find_placeholder_names(*texts) if name.startswith(ENV_PLACEHOLDER_PREFIX)):
        env_var_name = name.removeprefix(ENV_PLACEHOLDER_PREFIX)
        secrets[name] = value = os.environ.get(env_var_name, "").strip()
        if not value or not value.isprintable():
            raise ValueError(f"a request needs the environment variable {env_var_name}; set it to one line")
        register_secret(value)
        register_secret(re.sub(r"^(Bearer|Basic) +", "", value))  # applications log a token without its scheme
    return secrets
