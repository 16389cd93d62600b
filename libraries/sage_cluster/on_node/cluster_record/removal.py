"""Deletes the cluster's settings from a node that has left it."""

from __future__ import annotations

import hashlib
import json
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.cluster_record.intent import NEW_HEAD_HOST_KEY
from sage_cluster.on_node.cluster_record.member_mark import REMOVED_FILE_NAME
from sage_cluster.on_node.cluster_record.record import CLUSTER_DEFINITION_KEY, INTENT_FILE_NAME
from sage_cluster.on_node.deploy.environ import DEPLOY_DIR_NAME
from sage_cluster.on_node.deploy.install import CONFIG_FILE_NAME
from sage_cluster.on_node.deploy.store import NODE_NAME_FILE
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.system.file_lock import lock_exclusively

if TYPE_CHECKING:
    from collections.abc import Iterator

    from sage_cluster.on_node.protocol import RemovalResponse, RemovalSpec

_SECRET_FILE_PATTERNS = (f"{CLUSTER_DEFINITION_KEY}.json*", "work.json*", "package-*")


@runs_in("host")
def forget_settings(spec: RemovalSpec) -> RemovalResponse:
    """Delete this node's copy of the cluster's definition and work, and replace the configuration in its releases.

    Controllers may still take this node for a witness, so it stores no definition until its next start. The releases
    stay, because other nodes may share the home directory. Raises CannotError.
    """
    try:
        own_directory = Path(cluster_files.make_cluster_data_dir(spec))
        for directory in {own_directory, *_list_directories_of_former_heads(own_directory)}:
            with (directory / "lock").open("a") as lock_file:
                lock_exclusively(lock_file)
                for path in [path for pattern in _SECRET_FILE_PATTERNS for path in directory.glob(pattern)]:
                    path.unlink()
                (directory / REMOVED_FILE_NAME).touch(0o600)
        for path in _list_deployed_configs(spec):
            (path.parents[2] / "blobs" / hashlib.sha256(path.read_bytes()).hexdigest()).unlink(missing_ok=True)
            cluster_files.write_private_file_atomically(str(path), spec["config_text"])
    except OSError as error:
        raise CannotError(f"{error.filename} cannot be changed: {error.strerror}; delete it by hand") from error
    return {"has_supervisor": (own_directory / "supervisor").is_dir()}


def _list_directories_of_former_heads(own_directory: Path) -> Iterator[Path]:
    """Yield the records that this node has kept from before the head moved. A record is named after its head."""
    for path in own_directory.parent.glob(f"{own_directory.name.rpartition('-')[0]}-*/{INTENT_FILE_NAME}.json"):
        with suppress(ValueError, LookupError, TypeError):
            if json.loads(path.read_bytes())["entries"][NEW_HEAD_HOST_KEY][2]:
                yield path.parent


def _list_deployed_configs(spec: RemovalSpec) -> list[Path]:
    """Return the configuration files that were deployed to this node, in all its environments."""
    home = Path(spec["sage_home"]).expanduser()
    if home.parent.name == "environments":
        home = home.parents[1]
    return [
        name_file.with_name(CONFIG_FILE_NAME)
        for directory in (home, *home.glob("environments/*"))
        for name_file in directory.glob(f"{DEPLOY_DIR_NAME}/releases/*/{NODE_NAME_FILE}")
        if name_file.read_text("utf-8") == spec["name"] and name_file.with_name(CONFIG_FILE_NAME).is_file()
    ]
