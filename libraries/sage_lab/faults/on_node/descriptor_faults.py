"""Faults that exhaust a process's file descriptors."""

from __future__ import annotations

import contextlib
import resource
import socket
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node import ownership, processes
from sage_lab.faults.on_node.as_user import run_as_cluster_user
from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect
from sage_lab.faults.on_node.sockets import list_listening_ports

_RESPONSE_TIMEOUT_SECONDS = 0.5


class ExhaustedDescriptors(Effect):
    """Prevents one kind of Ray process, such as the raylet, from opening any more files or connections."""

    def prepare(self) -> dict[str, Any]:
        """Record each target process, its limits on open files, and the ports on which it responds.

        The ports are used later to verify that the fault took effect.
        """
        matching_processes = ownership.find_by_role(self.plan["role"])
        if not matching_processes:
            raise CannotApplyFaultError(f"no {self.plan['role']} process of user {processes.CLUSTER_USER} runs here")
        target_processes = []
        for pid, start_time in matching_processes:
            responsive_ports = [port for port in list_listening_ports(pid) if _port_responds(port)]
            if not responsive_ports:
                raise CannotApplyFaultError(
                    f"process {pid} answers at none of its ports {list_listening_ports(pid)}: "
                    "the effect cannot be verified"
                )
            target_processes.append([pid, start_time, *_read_open_file_limits(pid), responsive_ports])
        return {"processes": target_processes}

    def apply(self) -> None:
        """Prevent each target process from opening another file.

        The soft limit on open files is lowered to the process's lowest unused file descriptor number. The kernel then
        cannot allocate another descriptor.
        """
        for pid, start_time, _, hard_limit, _ in self.plan["processes"]:
            if processes.read_state(pid, start_time):
                _set_open_file_limits(pid, _find_lowest_free_descriptor(pid), hard_limit)

    def heal(self) -> None:
        for pid, start_time, soft_limit, hard_limit, _ in self.plan["processes"]:
            if processes.read_state(pid, start_time):
                _set_open_file_limits(pid, soft_limit, hard_limit)

    def why_not_effective(self) -> str:
        """Return why the fault is not in effect, or an empty string if it is.

        The fault is in effect if the target processes have no file descriptors left and no longer accept connections.
        """
        if not self._list_live_target_processes():
            return "the processes have ended"
        pids_with_free_descriptors = [
            pid
            for pid, *_ in self._list_live_target_processes()
            if _read_open_file_limits(pid)[0] > _find_lowest_free_descriptor(pid)
        ]
        if pids_with_free_descriptors:
            return f"processes {pids_with_free_descriptors} can still open files"
        responsive_ports = [
            port
            for *_, originally_responsive_ports in self._list_live_target_processes()
            for port in originally_responsive_ports
            if _port_responds(port)
        ]
        return f"connections to ports {responsive_ports} are accepted" if responsive_ports else ""

    def why_not_recovered(self) -> str:
        target_processes = self._list_live_target_processes()
        pids_with_wrong_limit = [
            pid for pid, _, soft_limit, _, _ in target_processes if _read_open_file_limits(pid)[0] != soft_limit
        ]
        if pids_with_wrong_limit:
            return f"processes {pids_with_wrong_limit} do not have their original limit"
        unresponsive_ports = [
            port
            for *_, originally_responsive_ports in target_processes
            for port in originally_responsive_ports
            if not _port_responds(port)
        ]
        return f"no answer at ports {unresponsive_ports}" if unresponsive_ports else ""

    def _list_live_target_processes(self) -> list[list[Any]]:
        return [process for process in self.plan["processes"] if processes.read_state(process[0], process[1])]


def _port_responds(port: int) -> bool:
    """Return whether the server on a local port sends any data to a new connection.

    A successful connection alone proves nothing, because the kernel completes the handshake without the server.
    """
    with (
        contextlib.suppress(OSError),
        socket.create_connection(("127.0.0.1", port), timeout=_RESPONSE_TIMEOUT_SECONDS) as connection,
    ):
        return bool(connection.recv(1))
    return False


def _read_open_file_limits(pid: int) -> tuple[int, int]:
    for line in Path(f"/proc/{pid}/limits").read_text(encoding="utf-8").splitlines():
        if line.startswith("Max open files"):
            soft_limit, hard_limit = (
                int(number) if number.isdigit() else resource.RLIM_INFINITY for number in line.split()[3:5]
            )
            return soft_limit, hard_limit
    raise CannotApplyFaultError(f"process {pid} has no limit of open files")


def _set_open_file_limits(pid: int, soft_limit: int, hard_limit: int) -> None:
    """Set a process's limits on open files.

    This runs as the cluster's user, because root in a container may be unable to change another user's limits.
    """
    error_number = run_as_cluster_user(lambda: resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft_limit, hard_limit)))
    if error_number and processes.read_start_time(pid):
        raise CannotApplyFaultError(f"the limit of process {pid} cannot be changed")


def _find_lowest_free_descriptor(pid: int) -> int:
    open_descriptors = {int(entry.name) for entry in Path(f"/proc/{pid}/fd").iterdir()}
    return next(number for number in range(len(open_descriptors) + 1) if number not in open_descriptors)
