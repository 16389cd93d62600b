"""Moves the logins of git URLs into the environment, because pip and uv put such URLs on git's command line."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

from packaging.requirements import InvalidRequirement, Requirement
from packaging.utils import canonicalize_name

_URL_PATTERN = re.compile(r"git\+(https?://)([^/\s]+)@([^/\s]+)([^\s@#?\[]*)")


def remove_git_logins(lines: Iterable[str]) -> list[str]:
    return [_URL_PATTERN.sub(r"git+\1\3\4", line) for line in lines]


def list_private_requirements(lines: Iterable[str], sources: Mapping[str, Any]) -> list[str]:
    """Return a requirement with its login for each dependency whose git URL has one.

    ``lines`` are a project's dependencies, and ``sources`` is its [tool.uv.sources]. uv reads both by itself, so the
    logins can only be kept from it by overriding these requirements.
    """
    private, extras_by_name = [], {}
    for line in lines:
        with suppress(InvalidRequirement):
            requirement = Requirement(line)
            extras_by_name[canonicalize_name(requirement.name)] = ",".join(sorted(requirement.extras))
            is_optional = re.search(r"\bextra\b", str(requirement.marker))  # no extra of a wheel is installed
            private += [line] if _URL_PATTERN.search(requirement.url or "") and not is_optional else []
    for name, entry in sources.items():
        for source in entry if isinstance(entry, list) else [entry]:
            url = f"git+{source.get('git', '').removeprefix('git+')}" if isinstance(source, dict) else ""
            if _URL_PATTERN.search(url):
                reference = next((f"@{source[key]}" for key in ("rev", "tag", "branch") if key in source), "")
                directory = f"#subdirectory={source['subdirectory']}" if "subdirectory" in source else ""
                marker = f" ; {source['marker']}" if "marker" in source else ""
                extras = extras_by_name.get(canonicalize_name(name), "")
                private.append(f"{name}[{extras}] @ {url}{reference}{directory}{marker}")
    return private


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
