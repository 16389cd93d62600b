"""Finds the options in ``ray_args`` whose values are secrets."""

from __future__ import annotations

from collections.abc import Sequence

from sage_cli.secrets import URL_PASSWORD_PATTERN


def find_secret_options(ray_args: Sequence[str]) -> list[str]:
    """Return the names of the options that have Redis's password, or a URL with a password, as their value."""
    secret_options, option = set(), "an argument"
    for argument in ray_args:
        value = argument
        if argument.startswith("--"):
            option, _, value = argument.partition("=")
        if (value and option == "--redis-password") or URL_PASSWORD_PATTERN.search(value):
            secret_options.add(option)
    return sorted(secret_options)
