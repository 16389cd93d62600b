"""Maintains the address file through which `ray.init()` and `ray status` find the cluster.

`ray start` writes this file into the configured ``temp_dir``, but Ray's clients read it only from Ray's default
temporary directory. This module therefore writes the file there too.
"""

from __future__ import annotations

import os
import tempfile
from contextlib import suppress
from pathlib import Path

from sage_cluster.on_node.session.node_lock import has_other_local_nodes
from sage_cluster.on_node.session.sessions import is_owned_by_current_user
from sage_cluster.on_node.starting.addresses import is_local_address
from sage_cluster.on_node.system.ports import get_connection_error

CONNECT_TIMEOUT_SECONDS = 1.0


def get_address_file_path() -> Path:
    return Path(os.environ.get("RAY_TMPDIR") or os.environ.get("TMPDIR") or "/tmp", "ray", "ray_current_cluster")  # noqa: S108 - Ray's choice


def write_address_file(address: str) -> list[str]:
    """Write the GCS address to the file in which `ray.init()` looks for a running cluster.

    The file is left unchanged if it cannot be written, or if it points to another GCS that is still running. In those
    cases, returns a list with one warning. Otherwise returns an empty list.
    """
    path, stored_address = get_address_file_path(), _read_address_file()
    advice = f"ray.init() here needs RAY_ADDRESS={address}"
    if stored_address == address:
        return []
    # This happens after a change of bind_host, for example.
    is_stored_address_own_gcs = address.endswith(f":{stored_address.rpartition(':')[2]}") and _is_local(stored_address)
    if not is_stored_address_own_gcs and _is_listening(stored_address):
        return [f"{advice}: without it, it joins the other cluster at {stored_address}"]
    try:
        if not path.parent.exists():
            path.parent.mkdir(parents=True)
            path.parent.chmod(0o777)  # Ray uses the same mode, because all users share this directory.
        descriptor, temp_path = tempfile.mkstemp(dir=path.parent)
        try:
            with os.fdopen(descriptor, "w") as file:
                file.write(address)
            Path(temp_path).chmod(0o666 if path.parent.stat().st_mode & 0o002 else 0o644)  # other users overwrite it
            Path(temp_path).replace(path)
        finally:
            Path(temp_path).unlink(missing_ok=True)
    except OSError as error:
        return [f"{advice}: {path} cannot be written ({error.strerror})"]
    return []


def remove_address_file(port: int) -> None:
    """Remove Ray's cluster address file if it points to a GCS on ``port`` that is stopped, or has no node here.

    A stale file would make `ray.init()` wait for the stopped GCS. A file that belongs to another user is not removed.
    """
    stored_address = _read_address_file()
    if (
        is_owned_by_current_user(get_address_file_path())
        and stored_address.endswith(f":{port}")
        and not (_is_listening(stored_address) and (has_other_local_nodes() or _is_local(stored_address)))
    ):
        with suppress(OSError):
            get_address_file_path().unlink()


def _is_local(address: str) -> bool:
    return is_local_address(address.rpartition(":")[0].strip("[]"))


def _read_address_file() -> str:
    with suppress(OSError, ValueError):
        if get_address_file_path().is_file():  # Another user could have put a named pipe there, which would block.
            return get_address_file_path().read_text()[:300].strip()
    return ""


def _is_listening(address: str) -> bool:
    host, _, port = address.rpartition(":")
    with suppress(ValueError, OverflowError):
        return bool(host) and not get_connection_error(host.strip("[]"), int(port), CONNECT_TIMEOUT_SECONDS)
    return False
