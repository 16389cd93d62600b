"""Recognises misspellings of the keys that guard security or data. Ignoring such a key would drop the protection."""

from __future__ import annotations

import difflib
from collections.abc import Collection

from sage_cluster.config.document import KeyPath

AUTHENTICATION_KEY = ("cluster", "auth_token_path")
GUARD_NAMES = frozenset(
    {
        *("auth_token_path", "auth_fallback", "host_keys", "known_hosts", "bind_host", "dashboard_host"),
        *("exclude", "keep", "keep_workers", "temp_dir", "log_dir"),
    }
)
MIN_SIMILARITY = 0.8
"""The similarity, from 0 to 1, from which a key is a misspelling. `include` beside `exclude` stays below it."""


def find_meant_guard(key: KeyPath, value: object, known_names: Collection[str]) -> KeyPath:
    """Return the guarding key, or the section with one, that an unknown key was meant to be. Return () if none.

    ``known_names`` has the valid keys of the section that ``key`` is in.
    """
    section, name = key[:-1], str(key[-1]).lower().replace("-", "_")
    if name == AUTHENTICATION_KEY[-1] or (section == AUTHENTICATION_KEY[:-1] and "token" in name):
        return AUTHENTICATION_KEY
    for match in difflib.get_close_matches(name, list(known_names), n=1, cutoff=MIN_SIMILARITY):
        if match in GUARD_NAMES or (isinstance(value, dict) and value.keys() & GUARD_NAMES):
            return (*section, match)
    return ()
