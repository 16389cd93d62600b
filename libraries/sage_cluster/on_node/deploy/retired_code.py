"""Deletes the deployed code of pruned environments, which `node.sh` sets aside because jobs may have written there."""

from __future__ import annotations

import fcntl
import shutil
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from sage_cluster.on_node.deploy.store import DEPENDENCIES_NAME, ReleaseStore
from sage_cluster.on_node.place import runs_in

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import ChangeResponse, NodeSpec


@runs_in("image")
def delete_retired_code(spec: NodeSpec) -> ChangeResponse:
    """Delete each retired directory whose jobs' files can be saved. The others wait for the next call."""
    root, has_changed = Path(spec["sage_home"]).expanduser() / "environments", False
    with open(root / ".lock", "a") as lock:
        with suppress(OSError):  # some file systems have no locks
            fcntl.flock(lock, fcntl.LOCK_EX)
        for home in root.glob(".retired-*"):
            store = ReleaseStore(str(home), spec["log_dir"])
            directories = [*store.releases_dir.glob("*"), *store.root.glob(f"{DEPENDENCIES_NAME}/*")]
            if all(map(store.delete_code, directories)):
                shutil.rmtree(home, ignore_errors=True)
                has_changed = True
    return {"changed": has_changed}
