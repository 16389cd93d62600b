"""Links Ray's default token file to the cluster's token, so that Ray's commands work after a plain login."""

from __future__ import annotations

import glob
import os
from contextlib import suppress

from sage_cluster.on_node.session import state_files
from sage_cluster.on_node.session.authentication import TOKEN_FILE_NAME, read_stored_token

DEFAULT_TOKEN_PATH = "~/.ray/auth_token"  # noqa: S105


def link_default_token(temp_dir: str) -> bool:
    """Return whether the default file has this node's token. The user's own file, or another cluster's link, stays."""
    path, token = os.path.expanduser(DEFAULT_TOKEN_PATH), read_stored_token(temp_dir)
    if not token:
        return False
    with suppress(OSError):
        if _is_own_link(path) and not os.path.exists(path):
            os.unlink(path)
        os.makedirs(os.path.dirname(path), mode=0o700, exist_ok=True)
        os.symlink(state_files.find_state_path(temp_dir, TOKEN_FILE_NAME), path)
    return _read(path) == token


def unlink_default_token(token: str) -> None:
    """Remove the link once its target is gone. In a shared home, point it to another node's copy of ``token``."""
    path = os.path.expanduser(DEFAULT_TOKEN_PATH)
    if _is_own_link(path) and not os.path.exists(path):
        copies = glob.glob(f"{glob.escape(os.path.expanduser(state_files.STATE_ROOT))}/*/{TOKEN_FILE_NAME}")
        with suppress(OSError, StopIteration):
            os.unlink(path)
            os.symlink(next(copy for copy in copies if token and _read(copy) == token), path)


def _is_own_link(path: str) -> bool:
    return os.path.islink(path) and os.path.basename(os.readlink(path)) == TOKEN_FILE_NAME


def _read(path: str) -> str:
    with suppress(OSError), open(path, errors="replace") as file:
        return file.read().strip()
    return ""
