"""Find this node's listening TCP sockets and the processes that own them, by reading /proc."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from sage_lab.faults.on_node import processes

_TCP_LISTEN_STATE = "0A"
_TCP_TABLE_FILES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))


def find_listeners(port: int) -> list[list[int]]:
    """Return ``[pid, start time]`` for each process that listens on the given TCP port."""
    socket_names = {name for name, socket_port in _iter_listening_sockets() if socket_port == port}
    listening_processes = [
        [pid, processes.read_start_time(pid)] for pid in processes.iter_pids() if socket_names & _list_open_files(pid)
    ]
    return sorted(listening_processes)


def list_listening_ports(pid: int) -> list[int]:
    open_files = _list_open_files(pid)
    return sorted({port for name, port in _iter_listening_sockets() if name in open_files})


def _iter_listening_sockets() -> Iterator[tuple[str, int]]:
    """Yield the name (``socket:[inode]``) and the port of each listening TCP socket."""
    for tcp_table_file in _TCP_TABLE_FILES:
        with contextlib.suppress(FileNotFoundError):  # no IPv6 here
            for line in tcp_table_file.read_text(encoding="utf-8").splitlines()[1:]:
                fields = line.split()
                if fields[3] == _TCP_LISTEN_STATE:
                    yield f"socket:[{fields[9]}]", int(fields[1].rpartition(":")[2], 16)


def _list_open_files(pid: int) -> set[str]:
    """Return the names of the files that a process has open, or an empty set if the process has exited."""
    files = set()
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                files.add(str(entry.readlink()))
    return files
