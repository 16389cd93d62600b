"""The listening processes of this node, from the kernel's tables."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from sage_lab.faults.on_node import processes

_LISTEN_STATE = "0A"
_TABLES = (Path("/proc/net/tcp"), Path("/proc/net/tcp6"))


def listeners(port: int) -> list[list[int]]:
    """The processes that listen on a TCP port, as ``[pid, start time]`` each."""
    wanted = {name for name, number in _listening() if number == port}
    matching = [[pid, processes.start_time(pid)] for pid in processes.all_pids() if wanted & _open_files(pid)]
    return sorted(matching)


def ports(pid: int) -> list[int]:
    held = _open_files(pid)
    return sorted({port for name, port in _listening() if name in held})


def _listening() -> Iterator[tuple[str, int]]:
    """Each listening socket as /proc names it, with its port."""
    for table in _TABLES:
        with contextlib.suppress(FileNotFoundError):  # no IPv6 here
            for line in table.read_text(encoding="utf-8").splitlines()[1:]:
                fields = line.split()
                if fields[3] == _LISTEN_STATE:
                    yield f"socket:[{fields[9]}]", int(fields[1].rpartition(":")[2], 16)


def _open_files(pid: int) -> set[str]:
    """The open files of a process; none when it is gone."""
    files = set()
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for entry in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                files.add(str(entry.readlink()))
    return files
