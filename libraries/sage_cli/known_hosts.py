"""Finds a host's keys in a known_hosts file. sshd(8) describes the format.

Paramiko's reader knows no patterns, and fails on a line with a marker.
"""

from __future__ import annotations

import base64
import binascii
import hmac
import re
import threading
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_ssh_public_key

CERT_AUTHORITY_MARKER, REVOKED_MARKER = "@cert-authority", "@revoked"
RSA_ALGORITHMS = ("rsa-sha2-512", "rsa-sha2-256")  # signature algorithms of ssh-rsa keys
_index_lock = threading.Lock()


@dataclass(frozen=True, order=True)
class _KnownHostsLine:
    """A line of a known_hosts file.

    ``marker`` is "@cert-authority", "@revoked" or empty. ``key_text`` is everything after the host field, unparsed.
    """

    number: int
    marker: str
    host_field: str
    key_text: str = field(repr=False)


@dataclass(frozen=True)
class KnownKey:
    """A parsed key from a known_hosts file, with the file name and line number where it was found."""

    location: str
    marker: str
    type: str
    blob: bytes


def find_known_keys(path: Path, name: str) -> list[KnownKey]:
    """Return the valid keys that match a lowercase host name, in file order. Raises OSError."""
    file_stat = path.stat()
    # Hosts are reached in parallel: without the lock, each thread would miss the cache and read the file.
    with _index_lock:
        lines_by_name, pattern_lines = _build_known_hosts_index(
            path, (file_stat.st_ino, file_stat.st_size, file_stat.st_mtime_ns, file_stat.st_ctime_ns)
        )
    lines = [*lines_by_name.get(name, ()), *(line for line in pattern_lines if _matches_host(line.host_field, name))]
    return [
        KnownKey(f"{path}:{line.number}", line.marker, *key)
        for line in sorted(lines)
        if (key := _parse_key(line.key_text))
    ]


@lru_cache(maxsize=8)
def _build_known_hosts_index(
    path: Path, _file_version: tuple[int, ...]
) -> tuple[dict[str, list[_KnownHostsLine]], list[_KnownHostsLine]]:
    """Parse a known_hosts file for fast lookup.

    Return a dict that maps plain host names to their lines, and a list of the lines with patterns or hashed names.

    The result is cached, because parsing the file for every connection is slow with many nodes. ``_file_version`` only
    serves as a cache key, so that a changed file is parsed again.
    """
    lines_by_name: dict[str, list[_KnownHostsLine]] = {}
    pattern_lines: list[_KnownHostsLine] = []
    for line_number, text in enumerate(path.read_bytes().decode(errors="replace").split("\n"), 1):
        line = _parse_line(text, line_number)
        if line and (line.host_field.startswith("|") or set(line.host_field) & set("*?!")):
            pattern_lines.append(line)
        elif line:
            for name in set(line.host_field.lower().split(",")):
                lines_by_name.setdefault(name, []).append(line)
    return lines_by_name, pattern_lines


def _parse_line(text: str, line_number: int) -> _KnownHostsLine | None:
    text = text.strip(" \t\r")
    if not text or text.startswith("#"):
        return None
    marker = ""
    if text.startswith("@"):
        marker, _, text = text.partition(" " if " " in text else "\t")
        text = text.lstrip(" \t")
        if marker not in (CERT_AUTHORITY_MARKER, REVOKED_MARKER) or text.startswith("@"):
            return None
    fields = re.split(r"[ \t]+", text, maxsplit=1)
    return _KnownHostsLine(line_number, marker, *fields) if len(fields) == 2 else None  # noqa: PLR2004


def _matches_host(host_field: str, name: str) -> bool:
    """Return whether the host field of a known_hosts line matches ``name``.

    The field is either a hashed name or a list of patterns. If a pattern that starts with "!" matches, the result is
    always False.
    """
    if host_field.startswith("|"):
        return _hash_host_name(name, host_field) == host_field
    has_match = False
    for pattern in host_field.lower().split(","):
        if matches_pattern(name, pattern.removeprefix("!")):
            if pattern.startswith("!"):
                return False
            has_match = True
    return has_match


def matches_pattern(text: str, pattern: str) -> bool:
    """Return whether a text matches an OpenSSH pattern, in which only ``*`` and ``?`` are special."""
    regex_by_wildcard = {"*": ".*", "?": "."}
    return (
        re.fullmatch("".join(regex_by_wildcard.get(char) or re.escape(char) for char in pattern), text, re.DOTALL)
        is not None
    )


def _hash_host_name(name: str, hashed_entry: str) -> str:
    """Hash a host name with the salt from ``hashed_entry``. Return an empty string if the salt is malformed."""
    try:
        salt = base64.b64decode(hashed_entry.removeprefix("|1|").partition("|")[0], validate=True)
    except binascii.Error:
        return ""
    digest = hmac.digest(salt, name.encode(), "sha1")
    return f"|1|{base64.b64encode(salt).decode()}|{base64.b64encode(digest).decode()}"


def _parse_key(text: str) -> tuple[str, bytes] | None:
    """Parse a public key into its type and binary data. Return None if the key is malformed or unsupported."""
    fields = re.split(r"[ \t]+", text)
    if len(fields) < 2:  # noqa: PLR2004
        return None
    key_type = "ssh-rsa" if fields[0] in RSA_ALGORITHMS else fields[0]
    try:
        blob = base64.b64decode(fields[1], validate=True)
        load_ssh_public_key(f"{key_type} {fields[1]}".encode())
    except (ValueError, UnsupportedAlgorithm):
        return None
    return key_type, blob
