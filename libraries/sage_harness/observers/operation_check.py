"""Verify that operation results and status reports agree with the actual nodes, journal and local files."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any

import psutil

from sage_cli.waiting import Deadline, wait_while
from sage_cluster import ClusterStatus, ConfigManager, NodeResult, NodeState, OperationResult
from sage_cluster.coordination.membership import Membership
from sage_cluster.state.paths import StatePaths
from sage_cluster.state.writing import get_lock_path
from sage_harness.observers.process_table import NodeRayState, RayStateByNode
from sage_harness.waiting import POLL_SECONDS, format_for_message

HEAD_RESULT_INDEX_BY_OPERATION = {"start cluster": 0, "stop cluster": -1}
"""The expected position of the head in each operation's list of node results.

The head starts first and stops last, because the workers depend on it.
"""
TIMING_TOLERANCE_SECONDS = 0.5  # the tolerance between two measurements of one operation
LOCAL_CHECK_TIMEOUT_SECONDS = 5.0  # for a supervisor to end, and a file to be written completely
SUPERVISION_EXPECTED_BY_PHASE = {"running": True, "stopped": False, "removed": False}
"""Maps a node's final phase in an operation to whether the node should be supervised afterwards."""
NON_NODE_RESULT_PREFIXES = ("job ", "application ")
"""The name prefixes of result entries that describe a configured job or application instead of a node."""
SCALING_OPERATIONS = ("add worker", "remove worker")
"""Operations that must not add a node to the supervised set if they fail on that node."""
CONSISTENCY_CHECK_BY_STATE: Mapping[NodeState, Callable[[NodeRayState], bool]] = {
    NodeState.RUNNING: lambda node: len(node.raylets) == 1,
    NodeState.STOPPED: lambda node: not node.is_running,
    NodeState.UNREACHABLE: lambda _: True,  # the control link does not show the state of the cluster link
    NodeState.CUT_OFF: lambda _: True,
    NodeState.UNREGISTERED: lambda node: bool(node.raylets),
    NodeState.HUNG: lambda node: node.is_running,
    NodeState.INCOMPLETE: lambda node: node.is_running,
}
"""Maps each node state to a function that checks whether the node's processes are consistent with that state."""


def find_node_mismatches(
    result: OperationResult, snapshot_before: RayStateByNode | None, snapshot_after: RayStateByNode
) -> Iterator[str]:
    """Yield a message for each mismatch between an operation's result and the actual state of the nodes.

    ``snapshot_before`` shows the nodes before the operation. Pass None if something else, such as a repair, may also
    have changed them. The before-and-after comparisons are then skipped.
    """
    result_entry_names = [node.name for node in result.nodes]
    if (
        result.operation in HEAD_RESULT_INDEX_BY_OPERATION
        and result_entry_names
        and result_entry_names[HEAD_RESULT_INDEX_BY_OPERATION[result.operation]] != "head"
    ):
        yield (
            f"its nodes were done in the order {result_entry_names}, "
            f"should have the head at place {HEAD_RESULT_INDEX_BY_OPERATION[result.operation]}"
        )
    # Each job process makes Ray's directory world-writable again (Ray 2.60). A newly started head has run only the
    # jobs and applications that the configuration declares.
    is_fresh_head_without_jobs = not any(
        name.startswith(NON_NODE_RESULT_PREFIXES) for name in result_entry_names
    ) and any(
        node.name == "head" and node.phase == "running" and not node.details.get("already_running")
        for node in result.nodes
    )
    if result.success and (failed_nodes := [node.name for node in result.nodes if not node.success]):
        yield f"it was called a success, though it failed on {failed_nodes}"
    for node in result.nodes:
        if node.success and (ray_state := snapshot_after.get(node.name)):
            yield from _find_mismatches_on_node(
                node, snapshot_before.get(node.name) if snapshot_before else None, ray_state
            )
            if result.operation.startswith("restart") and node.details.get("already_running"):
                yield f"{node.name} was not restarted, though the operation succeeded there"
            if node.details.get("restart_needed") and not ray_state.raylets:
                yield f"{node.name} was said to need a restart, though no Ray runs there"
            if _received_new_release(node) and ray_state.raylets and not node.details.get("restart_needed"):
                yield f"{node.name} was not said to need a restart, though Ray runs there without the new release"
            if ray_state.has_insecure_temp_dir and is_fresh_head_without_jobs:
                yield f"every user of {node.name} could write into Ray's directory, should be its owner alone"
    affected_nodes = set() if result.dry_run else {node.name for node in result.nodes}
    if snapshot_before is None or "head" in affected_nodes:  # a change to the head also affects the workers
        return
    for name, old_state in snapshot_before.items():
        new_state = snapshot_after.get(name)
        if name not in affected_nodes and old_state and new_state and old_state.raylets != new_state.raylets:
            yield (
                f"the raylet of {name}, which was not to be touched, "
                f"was {format_for_message(new_state.raylets)}, should be {format_for_message(old_state.raylets)}"
            )


def _received_new_release(node: NodeResult) -> bool:
    """Return whether an operation deployed new code to a node. Ray must be restarted to use that code."""
    return node.phase == "deployed" and not node.details.get("unchanged")


def _find_mismatches_on_node(
    node: NodeResult, old_state: NodeRayState | None, new_state: NodeRayState
) -> Iterator[str]:
    has_leftovers = new_state.is_running or new_state.directories or new_state.files
    if node.phase in {"stopped", "removed"} and has_leftovers and "note" not in node.details:
        yield f"{node.name} had {new_state}, should have no Ray processes or files"
    if node.phase != "running":
        return
    if len(new_state.raylets) != 1:
        yield f"the raylets of {node.name} were {format_for_message(new_state.raylets)}, should be one"
        return
    is_same_raylet = bool(old_state and set(new_state.raylets) <= set(old_state.raylets))
    if old_state and is_same_raylet != bool(node.details.get("already_running")):
        yield (
            f"the raylet of {node.name} was {'the one before' if is_same_raylet else 'a new one'}, "
            "the result says otherwise"
        )
    if not node.details.get("already_running"):
        if len(new_state.directories) != 1 or new_state.sessions != new_state.directories:
            yield (
                f"the sessions on {node.name} were {sorted(new_state.sessions)}, with directories "
                f"{sorted(new_state.directories)}, should be one and the same"
            )
        if node.elapsed <= 0:  # any higher bound fails a machine that is fast enough
            yield f"{node.name} was started in {node.elapsed:.3f} s, should have a measured time"


def find_journal_mismatches(
    result: OperationResult, events: Sequence[Mapping[str, Any]], elapsed_seconds: float
) -> Iterator[str]:
    """Yield a message for each mismatch between an operation's result and its journal events.

    ``elapsed_seconds`` is the time since the operation began. The result must not report a longer duration.
    """
    operation_events = [event for event in events if event.get("operation") == result.operation]
    if result.dry_run and not operation_events:  # the operation was read-only
        return
    event_kinds = [event["event"] for event in operation_events if event["event"] in {"begin", "result", "end"}]
    if event_kinds != ["begin", "result", "end"]:
        yield f"its events in the journal were {event_kinds}, should be begin, result and end"
        return
    result_event = next(event for event in operation_events if event["event"] == "result")
    journal_node_results = [(node["name"], node["success"], node["phase"]) for node in result_event["nodes"]]
    if journal_node_results != (expected := [(node.name, node.success, node.phase) for node in result.nodes]):
        yield f"the nodes in the journal were {journal_node_results}, should be {expected}"
    if result_event["error"] == result.error and result_event["success"] != result.success:
        yield f"its success in the journal was {result_event['success']}, should be {result.success}"
    slowest_node_seconds = max([node.elapsed for node in result.nodes], default=0.0)
    if (
        not slowest_node_seconds - TIMING_TOLERANCE_SECONDS
        <= result.elapsed
        <= elapsed_seconds + TIMING_TOLERANCE_SECONDS
    ):
        yield (
            f"it reported {result.elapsed:.1f} s, "
            f"should be between {slowest_node_seconds:.1f} and {elapsed_seconds:.1f} s"
        )


def find_status_mismatches(status: ClusterStatus, snapshot: RayStateByNode) -> Iterator[str]:
    """Yield a message for each mismatch between the reported cluster status and the processes on the nodes."""
    for node in status.nodes:
        if node.name not in snapshot:
            continue
        ray_state = snapshot[node.name]
        if ray_state is None:
            if node.state not in {NodeState.UNREACHABLE, NodeState.CUT_OFF}:
                yield f"the status called {node.name} {node.state.value}, but it is off or frozen"
        elif not CONSISTENCY_CHECK_BY_STATE[node.state](ray_state):
            yield f"the status called {node.name} {node.state.value}, but the node had {ray_state}"


def find_local_state_mismatches(
    result: OperationResult, config: ConfigManager, supervised_nodes_before: frozenset[str]
) -> list[str]:
    """Compare an operation's result with the state on the local machine, and return a message for each mismatch.

    Three things are checked: the stored set of supervised nodes (those that should be running), the supervisor
    processes, and leftover files. ``supervised_nodes_before`` is the set of supervised nodes before the operation.
    """
    return wait_while(
        lambda: list(_iter_local_state_mismatches(result, config, supervised_nodes_before)),
        Deadline(LOCAL_CHECK_TIMEOUT_SECONDS),
        interval_seconds=POLL_SECONDS,
    )


def _iter_local_state_mismatches(
    result: OperationResult, config: ConfigManager, supervised_nodes_before: frozenset[str]
) -> Iterator[str]:
    supervised_nodes = Membership(config.path).read_wanted_nodes()
    if result.operation.startswith("restart") and (
        no_longer_supervised_nodes := sorted(supervised_nodes_before - supervised_nodes)
    ):
        yield f"{no_longer_supervised_nodes} were no longer wanted, though they were only to restart"
    for node in (entry for entry in result.nodes if not entry.name.startswith(NON_NODE_RESULT_PREFIXES)):
        if (
            not node.success
            and result.operation.startswith("remove worker")
            and node.name in supervised_nodes_before - supervised_nodes
        ):
            yield f"{node.name} was no longer wanted, though the operation failed there"
        if (
            not node.success
            and result.operation.startswith(SCALING_OPERATIONS)
            and node.name in supervised_nodes - supervised_nodes_before
        ):
            yield f"{node.name} was wanted from then on, though the operation failed there"
        if not node.success and result.operation.startswith("stop") and node.name in supervised_nodes:
            yield f"{node.name} was still wanted, though it was to stop"
        if (
            node.success
            and node.phase in SUPERVISION_EXPECTED_BY_PHASE
            and (node.name in supervised_nodes) is not SUPERVISION_EXPECTED_BY_PHASE[node.phase]
        ):
            yield f"{node.name} was {'' if node.name in supervised_nodes else 'not '}wanted, though it was {node.phase}"
    min_supervisors = int(result.success and result.operation == "start cluster" and config.load().recovery.enabled)
    max_supervisors = int(not (result.success and result.operation == "stop cluster"))
    supervisor_pids = find_supervisor_pids(config.path)
    if not min_supervisors <= len(supervisor_pids) <= max_supervisors:
        yield (
            f"the supervisors were the processes {supervisor_pids}, "
            f"should be {min_supervisors if min_supervisors == max_supervisors else 'one at most'}"
        )
    if undetached_pids := [pid for pid in supervisor_pids if not _is_session_leader(pid)]:
        yield (
            f"the supervisors that end with the terminal they were started from were {undetached_pids}, should be none"
        )
    if leftovers := find_leftover_files(config.path):
        yield f"the files left beside the configuration were {leftovers}, should be none"


def _is_session_leader(pid: int) -> bool:
    """Return whether a process is a session leader (see setsid(2)). Return True if the process has exited."""
    with suppress(ProcessLookupError):
        return os.getsid(pid) == pid
    return True


def find_supervisor_pids(config_path: Path) -> list[int]:
    """Return the PIDs of the local supervisor processes that use the given configuration file, or a link to it."""
    return [
        process.pid
        for process in psutil.process_iter(["cmdline"])
        if "supervise" in (argv := process.info["cmdline"] or ())
        and os.path.realpath(config_path) in map(os.path.realpath, filter(os.path.isabs, argv))
    ]


def find_leftover_files(config_path: Path) -> list[str]:
    """Return the names of temporary files that were left next to the configuration file.

    A file counts as temporary if its name starts with the stem of the configuration file, ignoring leading dots. The
    configuration file itself and the known state and lock files are excluded.
    """
    state_files = {config_path, *StatePaths.for_config(config_path).list_all_paths()}
    expected_names = {path.name for path in state_files | {get_lock_path(path) for path in state_files}}
    actual_names = {
        path.name for path in config_path.parent.iterdir() if path.name.lstrip(".").startswith(config_path.stem)
    }
    return sorted(actual_names - expected_names)
