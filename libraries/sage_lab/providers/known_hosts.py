"""Look up host keys in a known_hosts file. The parsed file is cached and shared by all connections."""

from __future__ import annotations

import contextlib
from pathlib import Path

import paramiko
from paramiko.pkey import UnknownKeyType

from sage_cli.known_hosts import REVOKED_MARKER, find_known_keys

_SSH_PORT = 22


def format_known_hosts_name(address: str, port: int) -> str:
    """Format an address and port as they appear in a known_hosts file."""
    return address if port == _SSH_PORT else f"[{address}]:{port}"


def look_up_host_keys(path: Path, host_name: str) -> dict[str, paramiko.PKey]:
    """Return a host's keys from a known_hosts file, keyed by key type, without revoked keys and authorities.

    The file is cached until it changes. Raises OSError if it cannot be read.
    """
    entries = find_known_keys(path, host_name.lower())
    revoked_blobs = {entry.blob for entry in entries if entry.marker == REVOKED_MARKER}
    keys: dict[str, paramiko.PKey] = {}
    for entry in entries:
        if not entry.marker and entry.blob not in revoked_blobs:
            with contextlib.suppress(UnknownKeyType):
                keys.setdefault(entry.type, paramiko.PKey.from_type_string(entry.type, entry.blob))
    return keys
