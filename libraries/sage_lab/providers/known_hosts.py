"""Look up host keys in a known_hosts file. The parsed file is cached and shared by all connections."""

from __future__ import annotations

import threading
from functools import lru_cache
from pathlib import Path

import paramiko

_SSH_PORT = 22
_host_key_cache_lock = threading.Lock()


def format_known_hosts_name(address: str, port: int) -> str:
    """Format an address and port as they appear in a known_hosts file."""
    return address if port == _SSH_PORT else f"[{address}]:{port}"


def look_up_host_keys(path: Path, host_name: str) -> dict[str, paramiko.PKey]:
    """Return a host's keys from a known_hosts file, keyed by key type.

    The file is cached until it changes. Raises OSError if it cannot be read.
    """
    file_stat = path.stat()
    # Machines are reached in parallel: without the lock, each thread would miss the cache and read the file.
    with _host_key_cache_lock:
        host_keys = _read_host_keys(
            path, (file_stat.st_ino, file_stat.st_size, file_stat.st_mtime_ns, file_stat.st_ctime_ns)
        )
    return dict(host_keys.lookup(host_name) or {})


@lru_cache(maxsize=8)
def _read_host_keys(path: Path, _cache_key: tuple[int, ...]) -> paramiko.HostKeys:
    return paramiko.HostKeys(str(path))
