"""The mark of a worker that an operator has started in a cluster.

Any code that runs on a witness can write to the cluster's record. A worker that a controller knows only from there
therefore needs the mark; otherwise the record could direct an operator's key to a machine outside the cluster.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node import cluster_files
from sage_cluster.on_node.errors import CannotError

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec

FILE = "member"


class NotAMemberError(CannotError):
    """The cluster's record names this machine, but no operator has started a worker of that cluster on it."""


def mark(spec: NodeSpec) -> None:
    """Mark this machine as a member of its cluster, or of the ``next_cluster`` that it is about to join."""
    with suppress(OSError):  # operators whose file names this worker need no mark
        directory = cluster_files.make_directory({**spec, "cluster": spec.get("next_cluster") or spec["cluster"]})
        os.close(os.open(f"{directory}/{FILE}", os.O_WRONLY | os.O_CREAT, 0o600))


def check(spec: NodeSpec) -> None:
    """Raise NotAMemberError unless this machine has the cluster's mark, for any temp_dir."""
    state, own = os.path.split(cluster_files.directory_of(spec))
    cluster = own[own.rindex("-cluster-") :]
    with suppress(OSError):
        if any(name.endswith(cluster) and os.path.exists(f"{state}/{name}/{FILE}") for name in os.listdir(state)):
            return
    raise NotAMemberError(
        "only the cluster's record names this worker, and it has never been started on this machine; "
        "if it belongs to the cluster, confirm that with 'sage-cluster scale add'"
    )
