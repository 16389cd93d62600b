"""The processes of the cluster's user on a node."""

from __future__ import annotations

from datetime import timedelta

from sage_lab import Lab
from sage_lab.faults import cluster_processes
from SageLibrary.waiting import becomes

EXIT_TIMEOUT = timedelta(seconds=5)


def no_process_should_be_left(lab: Lab, node: str) -> None:
    """Wait until the node has no process of the cluster's user; killed processes take a moment to exit."""
    becomes(f"Ray's processes on {node}", lambda: cluster_processes(lab, node), [], EXIT_TIMEOUT)
