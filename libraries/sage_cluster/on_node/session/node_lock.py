"""A lock that lets only one command at a time start or stop Ray on this node.

The cluster-wide lock is not enough. If a controller is killed or disconnected, its command keeps running on the node,
and could undo the work of the next controller.

A command that takes this lock therefore kills any older command that holds it. A command fails without changing
anything if a newer command holds the lock, or if the controller that sent it has disconnected.
"""

from __future__ import annotations

import os
import re
import select
import signal
import time
import zlib
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, TypeVar

from sage_cluster.on_node.cluster_record import stop_mark
from sage_cluster.on_node.errors import CannotError
from sage_cluster.on_node.system.processes import (
    ProcessStat,
    get_process_uid,
    list_all_processes,
    read_process_stat,
    send_signals,
    wait_for_exit,
)

if TYPE_CHECKING:
    from sage_cluster.on_node.protocol import NodeSpec

LOCK_TIMEOUT_SECONDS = 5.0
STDOUT_FD = 1
PROCESS_NAME_FILE = Path("/proc/self/comm")
LOCK_NAME_DIR_PART_LENGTH = 12
RAYLET_OR_LOCK_NAME_PATTERN = re.compile("raylet|sage[0-9a-f]{11}")
Spec = TypeVar("Spec", bound="NodeSpec")
Answer = TypeVar("Answer")


class NodeBusyError(CannotError):
    """A start or stop command could not take the node lock.

    Either another controller is using the node, or the controller that sent the command has disconnected.
    """


def with_node_lock(command: Callable[[Spec], Answer]) -> Callable[[Spec], Answer]:
    """Decorate a command so that it runs with this node's lock held.

    The decorated command raises NodeBusyError if it cannot take the lock.
    """

    @wraps(command)
    def run_with_lock(spec: Spec) -> Answer:
        with hold_node_lock(spec["temp_dir"], spec["name"], is_first_request="is_first_request" in spec):
            return command(spec)

    return run_with_lock


def with_node_lock_unless_outdated(command: Callable[[Spec], Answer]) -> Callable[[Spec], Answer]:
    """Decorate a start command so that it takes the node lock and rejects outdated requests.

    A request is outdated if an operator stopped the node after the request was made. This is checked both before and
    after locking. Taking the lock kills any older holder, so without the first check an outdated start could kill a
    stop that is in progress.
    """

    @wraps(command)
    def run_unless_outdated(spec: Spec) -> Answer:
        stop_mark.check_not_stopped_since_request(spec)
        with hold_node_lock(spec["temp_dir"], spec["name"], is_first_request="is_first_request" in spec):
            stop_mark.check_not_stopped_since_request(spec)
            return command(spec)

    return run_unless_outdated


@contextmanager
def hold_node_lock(temp_dir: str, node_name: str = "", *, is_first_request: bool = False) -> Iterator[None]:
    """Hold the lock for starting or stopping Ray in ``temp_dir``. Raises NodeBusyError.

    A process takes the lock by giving itself a special process name; see proc_pid_comm(5). Such a lock needs no file
    and disappears with the process. Processes of other users are ignored, so that they cannot interfere.

    A program's first request is as old as the program, however long the login or Python's start has delayed it.
    """
    if _is_controller_disconnected():
        raise NodeBusyError("the controller of this command is gone; nothing was done")
    original_process_name = PROCESS_NAME_FILE.read_text(errors="replace").strip()
    lock_name = _make_lock_process_name(temp_dir, node_name)
    PROCESS_NAME_FILE.write_text(lock_name)
    try:
        _kill_older_lock_holders(
            lock_name, temp_dir, read_process_stat(os.getppid() if is_first_request else os.getpid())
        )
        yield
    finally:
        PROCESS_NAME_FILE.write_text(original_process_name)


def _kill_older_lock_holders(lock_name: str, temp_dir: str, requester: ProcessStat | None) -> None:
    """Kill any processes that hold the node lock and were started before ``requester``.

    The caller must first set its own process name to ``lock_name``. That order ensures that, of two simultaneous
    callers, at least one detects the other.
    """
    deadline = time.monotonic() + LOCK_TIMEOUT_SECONDS
    while holders := _find_other_lock_holders(lock_name):
        newest_holder = max(holders, key=_get_start_time_sort_key)
        if (
            _get_start_time_sort_key(newest_holder) > _get_start_time_sort_key(requester)
            or time.monotonic() >= deadline
        ):
            raise NodeBusyError(
                f"process {newest_holder.pid} works on {temp_dir}, for another controller; end it, or wait for it"
            )
        for holder in holders:
            send_signals(holder, signal.SIGKILL)
        wait_for_exit(holders, deadline)


def _find_other_lock_holders(lock_name: str) -> list[ProcessStat]:
    """Return this user's other processes that hold the node lock.

    A process holds the lock by setting its process name to ``lock_name``. Children of a holder are left out, because
    they inherit that name until they call exec.
    """
    holder_by_pid = {
        process.pid: process
        for process in list_all_processes()
        if process.command == lock_name and process.pid != os.getpid()
    }
    return [
        process
        for process in holder_by_pid.values()
        if process.parent not in holder_by_pid and get_process_uid(process.pid) == os.geteuid()
    ]


def _get_start_time_sort_key(process: ProcessStat | None) -> tuple[int, int]:
    return (process.start, process.pid) if process else (0, 0)


def _is_controller_disconnected() -> bool:
    """Return whether the controller has disconnected.

    When the SSH connection ends, sshd closes the other end of this process's standard output.
    """
    poller = select.poll()
    poller.register(STDOUT_FD, 0)
    return any(event & (select.POLLHUP | select.POLLERR) for _, event in poller.poll(0))


def is_locked_by_another_node(temp_dir: str, node_name: str) -> bool:
    """Return whether a start or stop command for a different node holds the lock on ``temp_dir``.

    Two nodes conflict in this way if they are configured with the same machine and the same directory.
    """
    lock_name = _make_lock_process_name(temp_dir, node_name)
    return any(
        process.command[:LOCK_NAME_DIR_PART_LENGTH] == lock_name[:LOCK_NAME_DIR_PART_LENGTH]
        and process.command != lock_name
        for process in list_all_processes()
    )


def has_other_local_nodes(stopping_pids: Collection[int] = ()) -> bool:
    """Return whether another Ray node is running or starting in this network namespace.

    The processes in ``stopping_pids`` are ignored, because they will be stopped before this node starts.
    """
    other_processes = (process for process in list_all_processes() if process.pid not in {os.getpid(), *stopping_pids})
    return any(
        _get_network_namespace(process.pid) == _get_network_namespace(os.getpid())
        for process in other_processes
        if RAYLET_OR_LOCK_NAME_PATTERN.fullmatch(process.command)
    )


def _get_network_namespace(pid: int) -> str:
    try:
        return str(Path(f"/proc/{pid}/ns/net").readlink())
    except OSError:
        return ""  # The process has exited or belongs to another user.


def _make_lock_process_name(temp_dir: str, node_name: str = "") -> str:
    """Return the process name that identifies a holder of the node lock.

    Linux limits a process name to 15 characters, so the name contains only checksums of ``temp_dir`` and ``node_name``.
    """
    # A host can see the processes in its containers. Including the pid namespace keeps it from killing them.
    namespace_and_temp_dir = f"{Path('/proc/self/ns/pid').readlink()} {Path(temp_dir)}"
    return f"sage{zlib.crc32(namespace_and_temp_dir.encode()):08x}{zlib.crc32(node_name.encode()) & 0xFFF:03x}"
