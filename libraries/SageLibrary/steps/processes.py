"""Check that no cluster processes remain on a node."""

from __future__ import annotations

from collections.abc import Collection
from datetime import timedelta

from sage_lab import Lab
from sage_lab.faults import cluster_processes
from SageLibrary.waiting import wait_for_value

PROCESS_EXIT_TIMEOUT = timedelta(seconds=5)


def assert_no_cluster_processes(lab: Lab, node: str) -> None:
    """Check that the cluster's user account has no processes left on a node.

    The check is retried for a few seconds, because killed processes take a moment to exit.
    """
    wait_for_value(f"Ray's processes on {node}", lambda: cluster_processes(lab, node), [], PROCESS_EXIT_TIMEOUT)


def assert_processes_ended(lab: Lab, node: str, processes: Collection[object]) -> None:
    """Check that these entries of `cluster_processes` exit within a few seconds. Newer processes do not count."""
    wait_for_value(
        f"the killed processes on {node}",
        lambda: [process for process in cluster_processes(lab, node) if process in processes],
        [],
        PROCESS_EXIT_TIMEOUT,
    )
