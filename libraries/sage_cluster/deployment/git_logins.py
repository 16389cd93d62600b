"""Moves the logins of git URLs into the environment, because pip and uv put such URLs on git's command line."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from urllib.parse import unquote

_URL_PATTERN = re.compile(r"git\+(https?://)([^/\s]+)@([^/\s]+)([^\s@#?\[]*)")


def remove_git_logins(lines: Iterable[str]) -> list[str]:
    return [_URL_PATTERN.sub(r"git+\1\3\4", line) for line in lines]


def build_git_environ(lines: Iterable[str]) -> dict[str, str]:
    """Return variables that give git the logins in these requirement lines, through credential helpers."""
    environ: dict[str, str] = {}
    settings, host_settings = [], []
    for number, (scheme, login, host, path) in enumerate(_URL_PATTERN.findall(" ".join(lines))):
        user, _, password = map(unquote, login.partition(":"))
        variable, section = f"GIT_LOGIN_{number}", f"credential.{scheme}{host}"
        environ[variable] = f"username={user}\npassword={password}\n"
        helper = f'!answer() {{ printf %s "${variable}"; }}; answer'
        # An empty helper turns off the user's own helpers, which are needed only if the URL has no password.
        settings.append((f"{section}{path}.helper", "") if password else (f"{section}{path}.username", user))
        settings.append((f"{section}{path}.helper", helper))
        host_settings.append((f"{section}.helper", helper))  # for submodules and redirects
    for number, (key, value) in enumerate(settings + host_settings, int(os.environ.get("GIT_CONFIG_COUNT") or 0)):
        environ |= {f"GIT_CONFIG_KEY_{number}": key, f"GIT_CONFIG_VALUE_{number}": value}
        environ["GIT_CONFIG_COUNT"] = str(number + 1)
    return environ
