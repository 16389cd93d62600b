"""The processes of the cluster's user on a node."""

from __future__ import annotations

from datetime import timedelta

from sage_lab import Lab
from sage_lab.faults import cluster_processes
from SageLibrary.waiting import becomes

END = timedelta(seconds=5)


def no_process_should_be_left(lab: Lab, node: str) -> None:
    """No process of the cluster's user is left on a node; one that was killed takes a moment to end."""
    becomes(f"Ray's processes on {node}", lambda: cluster_processes(lab, node), [], END)
