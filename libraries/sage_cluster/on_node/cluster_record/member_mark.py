"""Manages a marker file which proves that this machine belongs to the cluster.

The file is created when an operator starts a worker here. The controller requires the file on any worker that is listed
in the cluster's shared state but not in the operator's own configuration.

The shared state is stored on nodes, where any job could edit it. Without the marker, a forged entry could make the
controller use the operator's SSH key on a machine outside the cluster.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files
from sage_cluster.on_node.errors import CannotError

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec

MARKER_FILE_NAME = "member"
REMOVED_FILE_NAME = "removed"
"""The empty file that keeps a removed worker from storing the cluster's definition."""


class NotAMemberError(CannotError):
    """This machine is listed as a worker of the cluster, but no operator has ever started a worker on it."""


def write_member_marker(spec: NodeSpec) -> None:
    """Create the marker file that identifies this machine as a member of its cluster.

    If the machine is about to join another cluster (``spec["next_cluster"]``), the marker is created for that one.
    """
    with suppress(OSError):  # The marker is not needed if the operator's configuration lists this worker.
        directory = cluster_files.make_cluster_data_dir(
            {**spec, "cluster": spec.get("next_cluster") or spec["cluster"]}
        )
        os.close(os.open(f"{directory}/{MARKER_FILE_NAME}", os.O_WRONLY | os.O_CREAT, 0o600))
        os.unlink(f"{directory}/{REMOVED_FILE_NAME}")


def check_membership(spec: NodeSpec) -> None:
    """Raise NotAMemberError unless this machine has the cluster's membership marker file.

    A marker that was created with a different ``temp_dir`` is also accepted.
    """
    state_dir, directory_name = os.path.split(cluster_files.get_cluster_data_dir(spec))
    cluster_dir_suffix = directory_name[directory_name.rindex("-cluster-") :]
    with suppress(OSError):
        if any(
            name.endswith(cluster_dir_suffix) and os.path.exists(f"{state_dir}/{name}/{MARKER_FILE_NAME}")
            for name in os.listdir(state_dir)
        ):
            return
    raise NotAMemberError(
        "only the cluster's record names this worker, and it has never been started on this machine; "
        "if it belongs to the cluster, confirm that with 'sage-cluster scale add'"
    )
