"""Check that nothing of the cluster remains on a node."""

from __future__ import annotations

from collections.abc import Collection
from datetime import timedelta

from sage_harness.waiting import format_for_message, wait_for_value
from sage_lab import Lab
from sage_lab.faults import cluster_processes

PROCESS_EXIT_TIMEOUT = timedelta(seconds=5)
_LEFTOVERS_SCRIPT = """
find -H "$0" -maxdepth 1 -name 'session_*' -printf 'session %p\\n' 2>/dev/null
uid=$(id -u sage) && sockets=$(ss -Hltne) || exit
printf '%s\\n' "$sockets" | awk -v owner=" uid:$uid " 'index($0 " ", owner) { print "port", $4 }'
"""


def assert_no_cluster_processes(lab: Lab, node: str) -> None:
    """Check that the cluster's user account has no processes left on a node.

    The check is retried for a few seconds, because killed processes take a moment to exit.
    """
    wait_for_value(f"Ray's processes on {node}", lambda: cluster_processes(lab, node), [], PROCESS_EXIT_TIMEOUT)


def assert_node_is_clean(lab: Lab, node: str, ray_directory: str) -> None:
    """Raise AssertionError if the cluster's user has left a process, session directory or listening port there."""
    assert_no_cluster_processes(lab, node)
    result = lab.run(node, ["sh", "-c", _LEFTOVERS_SCRIPT, ray_directory])
    if result.returncode:
        raise AssertionError(f"the ports of {node} cannot be listed: {result.stderr.strip()}")
    rows = [line.partition(" ") for line in result.stdout.splitlines()]
    descriptions = {"session": "session directories"}
    if lab.node(node).own_ray_directories is None:  # on a shared machine, the user's other programs may listen
        descriptions["port"] = "listening ports"
    for kind, description in descriptions.items():
        if items := [item for row_kind, _, item in rows if row_kind == kind]:
            raise AssertionError(f"the {description} left on {node} were {format_for_message(items)}, should be none")


def assert_processes_ended(lab: Lab, node: str, processes: Collection[object]) -> None:
    """Check that these entries of `cluster_processes` exit within a few seconds. Newer processes do not count."""
    wait_for_value(
        f"the killed processes on {node}",
        lambda: [process for process in cluster_processes(lab, node) if process in processes],
        [],
        PROCESS_EXIT_TIMEOUT,
    )
