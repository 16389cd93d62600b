"""Stores the GCS's tables in RocksDB, so that the GCS still knows its nodes after a crash and restart.

The tables include the name of the Ray session, so the restarted head continues the same session.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path

from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.session import state_files
from sage_cluster.on_node.starting.versions import get_unsupported_option_reason
from sage_cluster.on_node.system.environment import RayEnvironment

STORAGE_DIR_NAME = "sage_cluster_gcs_storage"
STORAGE_PATH_OPTION = "gcs_storage_path"
GCS_RECONNECT_TIMEOUT_ENVIRON = {"RAY_gcs_rpc_server_reconnect_timeout_s": "600"}
"""The variable that makes workers wait 600 s for a rebooting head, as KubeRay does. Ray's default is 60 s."""


class StorageNotSupportedError(CannotError):
    """Ray on this node cannot keep the GCS's tables on disk; the message names its version."""


def remove_gcs_storage(temp_dir: str) -> bool:
    """Delete the GCS's on-disk database if this user owns it. Returns whether a database was deleted."""
    directory = state_files.find_state_path(temp_dir, STORAGE_DIR_NAME)
    if not directory or not Path(directory).is_dir():
        return False
    shutil.rmtree(directory)
    state_files.remove_state_file(temp_dir, STORAGE_DIR_NAME)
    return True


def build_gcs_storage_environ(temp_dir: str, environment: RayEnvironment) -> dict[str, str]:
    """Return the environment variables that make the GCS store its tables on disk.

    Raises StorageNotSupportedError if the installed Ray cannot do that, and VersionMismatchError if the installation
    cannot be queried.
    """
    if unsupported_reason := get_unsupported_option_reason(environment, STORAGE_PATH_OPTION):
        raise StorageNotSupportedError(
            f"recovery.keep_workers needs Ray's RocksDB storage of the GCS ({STORAGE_PATH_OPTION}), "
            f"which {unsupported_reason}; "
            f"install a Ray for Linux that has it ({environment.python}), or set recovery.keep_workers to false"
        )
    return {
        "RAY_gcs_storage": "rocksdb",
        f"RAY_{STORAGE_PATH_OPTION}": state_files.choose_state_path(temp_dir, STORAGE_DIR_NAME),
    }


def create_gcs_storage_parent_dir(environ: Mapping[str, str]) -> None:
    """Create the parent directory of the GCS's on-disk database with mode 0700.

    The database path is read from ``environ``. Does nothing if no path is set there.
    """
    if path := environ.get(f"RAY_{STORAGE_PATH_OPTION}"):
        Path(path).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
