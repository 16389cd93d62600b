"""Stops this node's Ray session: sends SIGTERM, waits, sends SIGKILL, and verifies that nothing is left."""

from __future__ import annotations

import os
import signal
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from sage_cluster.on_node.cluster_record import cluster_files, stop_mark
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.place import runs_in
from sage_cluster.on_node.session import temp_dir_claim
from sage_cluster.on_node.session.authentication import read_stored_token, remove_token
from sage_cluster.on_node.session.default_token import unlink_default_token
from sage_cluster.on_node.session.job_output import has_places_of_jobs
from sage_cluster.on_node.session.node_lock import with_node_lock
from sage_cluster.on_node.session.private_directories import hide_saved_logs
from sage_cluster.on_node.session.run_record import record_run
from sage_cluster.on_node.session.saved_job_files import report_job_files
from sage_cluster.on_node.session.second_cluster import check_not_running_elsewhere
from sage_cluster.on_node.session.session_files import (
    list_session_log_dirs,
    list_unarchived_log_dirs,
    remove_sessions,
    symlink_external_session_dirs,
)
from sage_cluster.on_node.session.sessions import (
    HEAD_HOST_VARIABLE,
    Process,
    check_no_foreign_ray,
    describe_processes,
    find_own_and_foreign_processes,
    find_session_processes,
)
from sage_cluster.on_node.starting import default_address
from sage_cluster.on_node.starting.gcs_storage import remove_gcs_storage
from sage_cluster.on_node.starting.ray_arguments import get_option_value
from sage_cluster.on_node.system.ports import CONNECT_TIMEOUT_SECONDS, get_connection_error, is_routable, resolve_host
from sage_cluster.on_node.system.processes import ProcessStat, get_environ_value, is_alive, send_signals, wait_for_exit

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import KillResponse, NodeSpec, StopPlan, StopResponse, StopSpec

KILL_TIMEOUT_SECONDS = 5.0
GCS_SHUTDOWN_GRACE_SECONDS = 3.0  # The GCS would wait forever for connected raylets, and has nothing left to save.


class OtherClusterError(CannotError):
    """Ray on this node was not stopped, because it belongs to a different cluster that the same user runs.

    The message names that cluster's head.
    """


@runs_in("container or host")
@with_node_lock
def stop(spec: StopSpec) -> StopResponse:
    """Stop this user's Ray processes on this node, and delete Ray's session directories, GCS tables and auth token.

    The files that jobs wrote in those directories are saved.

    Processes get ``grace`` seconds between SIGTERM and SIGKILL. The raylet is stopped first, so that it can unregister
    while the GCS is still running. Raises ForeignRayError if another user's Ray uses the same directory. Raises
    OtherClusterError if Ray belongs to a different cluster.
    """
    temp_dir = spec["temp_dir"]
    deadline = time.monotonic() + float(spec["grace"])
    initial_processes = find_session_processes(temp_dir)
    _check_no_other_cluster(initial_processes, spec)
    owns_files = not temp_dir_claim.is_claimed_by_other(spec)
    stop_mark.write_stop_marker(spec)
    if "next_cluster" in spec:  # the stored work would be outdated if this machine became the head again
        with suppress(OSError):
            os.unlink(f"{cluster_files.get_cluster_data_dir(spec)}/work.json")
    symlink_external_session_dirs(temp_dir, initial_processes)
    record_run(temp_dir, initial_processes, read_stored_token(temp_dir))  # an earlier release may have started them
    raylet_pids_without_gcs = {
        process.pid for process in initial_processes if process.role == "raylet" and _is_gcs_unreachable(process)
    }
    for process in initial_processes:
        # An autoscaler with no nodes to stop has nothing to do, yet takes 1 s to exit (Ray 2.60).
        is_unused_autoscaler = (
            process.role == "autoscaler" and get_option_value(process.argv, "--autoscaling-config") is None
        )
        # If the GCS is gone, a raylet and its agents would wait for it until the grace period ends.
        if (
            is_unused_autoscaler
            or process.pid in raylet_pids_without_gcs
            or (process.role == "agent" and raylet_pids_without_gcs)
        ):
            send_signals(process, signal.SIGKILL)
    # Stop the GCS last: the raylet needs it to unregister, and the autoscaler's monitor hangs without it.
    _terminate_and_wait([process for process in initial_processes if process.role == "raylet"], deadline)
    _terminate_and_wait([process for process in find_session_processes(temp_dir) if process.role != "gcs"], deadline)
    _terminate_and_wait(find_session_processes(temp_dir), min(deadline, time.monotonic() + GCS_SHUTDOWN_GRACE_SECONDS))
    killed_pids = force_stop(temp_dir, initial_processes)
    survivors, foreign_processes = find_own_and_foreign_processes(temp_dir)
    remaining_pids = sorted({process.pid for process in (*survivors, *filter(is_alive, initial_processes))})
    if os.path.isdir(temp_dir):
        hide_saved_logs(spec)
    removed_sessions = []
    if owns_files and not remaining_pids:
        removed_sessions = remove_sessions(temp_dir, spec["log_dir"], spec["keep_logs"], spec.get("log_limits"))
        temp_dir_claim.release(spec)
    if not remaining_pids:
        token = read_stored_token(temp_dir)
        remove_gcs_storage(temp_dir)
        remove_token(temp_dir, keeps_link=not owns_files)
        unlink_default_token(token)
        if "head_port" in spec:
            default_address.remove_address_file(spec["head_port"])
    check_no_foreign_ray(foreign_processes, temp_dir)
    return {
        "was_running": bool(initial_processes),
        "stopped": sorted({process.pid for process in initial_processes} - set(remaining_pids)),
        "forced": killed_pids,
        "remaining": remaining_pids,
        "sessions_removed": removed_sessions,
        "logs_waiting": [str(path) for path in list_unarchived_log_dirs(temp_dir)],
        **report_job_files(temp_dir, spec["log_dir"]),
    }


@runs_in("container or host")
def plan_stop(spec: NodeSpec) -> StopPlan:
    """List the processes that `stop` would end; nothing is changed. Raises ForeignRayError, OtherClusterError."""
    processes, foreign_processes = find_own_and_foreign_processes(spec["temp_dir"])
    check_no_foreign_ray(foreign_processes, spec["temp_dir"])
    _check_no_other_cluster(processes, spec)
    plan: StopPlan = {"ends": describe_processes(processes)}
    if any(has_places_of_jobs(logs.parent) for logs in list_session_log_dirs(spec["temp_dir"])):
        plan["keeps_job_files_in"] = os.path.expanduser(spec["log_dir"])
    return plan


@runs_in("image")
def kill_raylet(spec: NodeSpec) -> KillResponse:
    """Kill the raylet with SIGKILL to simulate a crash.

    The result has the raylet's pid, or None if no raylet was running. Raises ForeignRayError.
    """
    processes, foreign_processes = find_own_and_foreign_processes(spec["temp_dir"])
    check_no_foreign_ray(foreign_processes, spec["temp_dir"])
    raylets = [process for process in processes if process.role == "raylet"]
    for raylet in raylets:
        send_signals(raylet, signal.SIGKILL)
    return {"pid": raylets[0].pid if raylets else None}


def force_stop(temp_dir: str, known_processes: Sequence[Process] = ()) -> list[int]:
    """Send SIGKILL to all processes of the Ray sessions in ``temp_dir``, and return their pids.

    This repeats until no process is left or a timeout expires, so that newly spawned processes are killed too.
    ``known_processes`` were found earlier, and may have lost the parent by which they were recognised.
    """
    killed_pids: set[int] = set()
    deadline = time.monotonic() + KILL_TIMEOUT_SECONDS
    while time.monotonic() < deadline:
        known_processes = survivors = [*find_session_processes(temp_dir), *filter(is_alive, known_processes)]
        if not survivors:
            break
        for process in survivors:
            send_signals(process, signal.SIGKILL)
        killed_pids |= {process.pid for process in survivors}
        wait_for_exit(survivors, deadline)
    return sorted(killed_pids)


def _check_no_other_cluster(processes: Sequence[Process], spec: NodeSpec) -> None:
    """Raise OtherClusterError if this node's raylet was started for a different head that is still running.

    Raises SecondClusterError if the stop would miss the node's raylet.
    """
    raylets = [process for process in processes if process.role == "raylet"]
    if not raylets and "head_port" in spec:
        check_not_running_elsewhere(spec)
    for raylet in raylets:
        raylet_head_host = get_environ_value(raylet.environ, HEAD_HOST_VARIABLE)
        is_head = spec["role"] == "head" and raylet.is_on_head  # even if this machine was renamed
        if is_head or raylet_head_host in ("", spec["cluster"]) or _may_be_same_host(raylet_head_host, spec["cluster"]):
            continue
        if raylet.gcs_address and not _is_gcs_unreachable(raylet):
            raise OtherClusterError(
                f"Ray works here in {spec['temp_dir']} for another cluster, "
                f"whose head is {raylet_head_host}, and was left "
                "alone; give this cluster a temp_dir of its own, or restore head.host until the node is stopped"
            )


def _is_gcs_unreachable(raylet: Process) -> bool:
    host, _, port = raylet.gcs_address.rpartition(":")
    return bool(host and get_connection_error(host.strip("[]"), int(port), CONNECT_TIMEOUT_SECONDS))


def _may_be_same_host(host: str, other_host: str) -> bool:
    """Return whether two host names may refer to the same machine.

    Returns True when in doubt: if a name does not resolve, or if it resolves to a local-only address, as "localhost"
    does.
    """
    try:
        addresses = {resolve_host(host), resolve_host(other_host)}
    except OSError:
        return True
    return len(addresses) == 1 or not all(map(is_routable, addresses))


def _terminate_and_wait(processes: Sequence[ProcessStat], deadline: float) -> None:
    for process in processes:
        send_signals(process, signal.SIGTERM, signal.SIGCONT)
    wait_for_exit(processes, deadline)
