"""CPU and memory faults."""

from __future__ import annotations

import mmap
import os
import time
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node import lease, processes
from sage_lab.faults.on_node.effect import CannotError, Effect

_CHUNK = 1 << 24
_PRIVATE = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS
_POPULATE = getattr(mmap, "MAP_POPULATE", 0)  # new in Python 3.10
_POLL_SECONDS = 0.05
_NO_LIMIT = 1 << 60


class CpuHog(Effect):
    """Runs ``processes`` busy loops."""

    holds = True

    def hold(self) -> None:
        for _ in range(int(self.plan["processes"]) - 1):
            if os.fork() == 0:
                break
        while True:
            pass

    def effective(self) -> str:
        held = lease.holder(self.fault)
        members = processes.group_members(held[0]) if held else []
        busy = [pid for pid in members if processes.processor_seconds(pid) > 0]
        wanted = int(self.plan["processes"])
        return "" if len(busy) >= wanted else f"{len(busy)} of {wanted} processes have used CPU time"

    def recovered(self) -> str:
        return "the hog still runs" if lease.holder(self.fault) else ""


class MemoryHog(Effect):
    """Allocates memory until ``percent`` of the node's limit is in use.

    With ``whole``, the node has its own kernel, and the limit is the machine's total memory.
    """

    holds = True

    def prepare(self) -> dict[str, Any]:
        limit = self._memory()[1]
        if not limit:
            raise CannotError("this node has no memory limit, so the fault would exhaust the host's memory")
        return {"bytes": limit * int(self.plan["percent"]) // 100, "limit": limit, "killed": self._oom_kills()}

    def hold(self) -> None:
        held: list[mmap.mmap] = []
        while True:
            missing = self.plan["bytes"] - self._memory()[0]
            # If the host swaps, usage may never reach the target. Cap the allocation to avoid filling the swap space.
            if missing >= _CHUNK and len(held) * _CHUNK < self.plan["bytes"]:
                held.append(_allocate_chunk())
            else:
                time.sleep(_POLL_SECONDS)

    def effective(self) -> str:
        """Check that the hog holds the memory or, above 100 percent, that the OOM killer has killed a process."""
        if self.plan["bytes"] > self.plan["limit"]:
            return "" if self._oom_kills() > self.plan["killed"] else "the OOM killer has not killed any process"
        if not lease.holder(self.fault):
            return "the memory hog is not running"
        used = self._memory()[0]
        return "" if used >= self.plan["bytes"] - 2 * _CHUNK else f"{used} of {self.plan['bytes']} bytes are in use"

    def recovered(self) -> str:
        return "the hog still runs" if lease.holder(self.fault) else ""

    def _memory(self) -> tuple[int, int]:
        return memory_of_machine() if self.plan["whole"] else memory()

    def _oom_kills(self) -> int:
        return _read_counters(Path("/proc/vmstat"))["oom_kill"] if self.plan["whole"] else killed()


def _allocate_chunk() -> mmap.mmap:
    """Allocate resident memory. Without MAP_POPULATE, page faults make this 17 times slower on User Mode Linux."""
    chunk = mmap.mmap(-1, _CHUNK, flags=_PRIVATE | _POPULATE)
    chunk[:: mmap.PAGESIZE] = b"x" * (_CHUNK // mmap.PAGESIZE)  # the kernel may reclaim zero-filled pages
    return chunk


def memory_of_machine() -> tuple[int, int]:
    """Used and total bytes from /proc/meminfo, since the root control group does not track them."""
    sizes = _read_counters(Path("/proc/meminfo"))
    return (sizes["MemTotal:"] - sizes["MemAvailable:"]) * 1024, sizes["MemTotal:"] * 1024


def _read_counters(file: Path) -> dict[str, int]:
    lines = file.read_text(encoding="utf-8").splitlines()
    return {fields[0]: int(fields[1]) for fields in map(str.split, lines)}


def memory() -> tuple[int, int]:
    """Used bytes and the limit of this node's control group. The limit is 0 if there is none."""
    for used, limit in (
        ("memory/memory.usage_in_bytes", "memory/memory.limit_in_bytes"),
        ("memory.current", "memory.max"),
    ):
        root = Path("/sys/fs/cgroup")
        if (root / used).exists():
            bound = (root / limit).read_text(encoding="utf-8").strip()
            number = 0 if bound == "max" or int(bound) > _NO_LIMIT else int(bound)
            return int((root / used).read_text(encoding="utf-8")), number
    return 0, 0


def killed() -> int:
    """How many processes of this node the OOM killer has killed; 0 when unknown."""
    for path in ("memory/memory.oom_control", "memory.events"):
        counts = Path("/sys/fs/cgroup") / path
        if counts.exists():
            return _read_counters(counts).get("oom_kill", 0)
    return 0
