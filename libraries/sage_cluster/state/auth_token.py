"""Stores a cluster's authentication token in a local file. Anyone who has the token can run code on the nodes."""

from __future__ import annotations

import os
import re
import secrets
import stat
from pathlib import Path

from sage_cluster.errors import ConfigError
from sage_cluster.state.writing import lock_for_writing, make_file_error, write_text_atomically

LOCK_TIMEOUT_SECONDS = 10.0
TOKEN_ENTROPY_BYTES = 32
TOKEN_PATTERN = re.compile(r"[!-~]{16,4096}")
"""A token must be valid in an HTTP header."""
GROUP_OR_WORLD_ACCESS_MASK = stat.S_IRWXG | stat.S_IRWXO


def read_or_create_token(path: Path, known_token: str = "", *, replace: bool = False) -> str:
    """Return the token from the file, creating the file if it is missing or empty.

    A new file gets ``known_token`` if that is valid, and a random token otherwise. With ``replace``, a valid
    ``known_token`` also replaces the file's. Raises ConfigError, for example if other users can read the file.
    """
    with lock_for_writing(path, LOCK_TIMEOUT_SECONDS) as resolved_path:
        token = read_token(resolved_path)
        if not token or (replace and token != known_token and TOKEN_PATTERN.fullmatch(known_token)):
            token = known_token if TOKEN_PATTERN.fullmatch(known_token) else secrets.token_hex(TOKEN_ENTROPY_BYTES)
            write_text_atomically(resolved_path, token, private=True)
    return token


def read_token(path: Path) -> str:
    """Return the token from the file, or an empty string if the file does not exist.

    Raises ConfigError if the file is unreadable, invalid or accessible to other users.
    """
    try:
        with path.open(encoding="ascii", errors="replace") as file:
            mode = stat.S_IMODE(os.fstat(file.fileno()).st_mode)
            token = file.read().strip()
    except FileNotFoundError:
        return ""
    except OSError as error:
        raise make_file_error("be read", path, error) from error
    if token and mode & GROUP_OR_WORLD_ACCESS_MASK:
        raise ConfigError(
            f"other users can read this authentication token (mode {mode:o})",
            where=str(path),
            fix="remove it and restart the cluster, which makes a new one; if no one has read it, chmod 600 is enough",
        )
    if token and not TOKEN_PATTERN.fullmatch(token):
        raise ConfigError(
            "this is not an authentication token: expected 16 or more printable characters without a space",
            where=str(path),
            fix="set cluster.auth_token_path to another file; a missing file is created",
        )
    return token
