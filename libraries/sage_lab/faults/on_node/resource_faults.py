"""CPU and memory faults."""

from __future__ import annotations

import mmap
import os
import time
from pathlib import Path
from typing import Any

from sage_lab.faults.on_node import lease, processes
from sage_lab.faults.on_node.effect import CannotApplyFaultError, Effect

_MEMORY_CHUNK_BYTES = 1 << 24
_PRIVATE_MMAP_FLAGS = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS
_MAP_POPULATE = getattr(mmap, "MAP_POPULATE", 0)  # new in Python 3.10
_MEMORY_POLL_INTERVAL_SECONDS = 0.05
_NO_MEMORY_LIMIT_THRESHOLD_BYTES = 1 << 60


class CpuHog(Effect):
    """Loads the CPU with busy loops. The option ``processes`` sets their number, and ``niceness`` their priority."""

    needs_background_process = True

    def keep_active(self) -> None:
        os.nice(int(self.plan["niceness"]))
        for _ in range(int(self.plan["processes"]) - 1):
            if os.fork() == 0:
                break
        while True:
            pass

    def why_not_effective(self) -> str:
        background_process = lease.find_background_process(self.fault_id)
        hog_pids = processes.list_process_group_pids(background_process[0]) if background_process else []
        busy_pids = [pid for pid in hog_pids if processes.read_cpu_seconds(pid) > 0]
        num_requested_processes = int(self.plan["processes"])
        return (
            ""
            if len(busy_pids) >= num_requested_processes
            else f"{len(busy_pids)} of {num_requested_processes} processes have used CPU time"
        )

    def why_not_recovered(self) -> str:
        return "the hog still runs" if lease.find_background_process(self.fault_id) else ""


class MemoryHog(Effect):
    """Allocates memory until the node uses the requested percentage of its memory limit.

    A container's limit comes from its cgroup. If the node is a whole machine (the parameter ``whole`` is true), the
    limit is its total memory.
    """

    needs_background_process = True

    def prepare(self) -> dict[str, Any]:
        limit_bytes = self._read_usage_and_limit()[1]
        if not limit_bytes:
            raise CannotApplyFaultError("this node has no memory limit, so the fault would exhaust the host's memory")
        return {
            "bytes": limit_bytes * int(self.plan["percent"]) // 100,
            "limit": limit_bytes,
            "killed": self._count_oom_kills(),
        }

    def keep_active(self) -> None:
        chunks: list[mmap.mmap] = []
        while True:
            bytes_to_allocate = self.plan["bytes"] - self._read_usage_and_limit()[0]
            # If the host swaps, usage may never reach the target. Cap the allocation to avoid filling the swap space.
            if bytes_to_allocate >= _MEMORY_CHUNK_BYTES and len(chunks) * _MEMORY_CHUNK_BYTES < self.plan["bytes"]:
                chunks.append(_allocate_memory_chunk())
            else:
                time.sleep(_MEMORY_POLL_INTERVAL_SECONDS)

    def why_not_effective(self) -> str:
        """Return why the fault is not in effect, or an empty string if it is.

        The fault is in effect once the requested amount of memory is in use. If that amount exceeds the node's memory
        limit, the fault is in effect once the OOM killer has killed a process.
        """
        if self.plan["bytes"] > self.plan["limit"]:
            return "" if self._count_oom_kills() > self.plan["killed"] else "the OOM killer has not killed any process"
        if not lease.find_background_process(self.fault_id):
            return "the memory hog is not running"
        used_bytes = self._read_usage_and_limit()[0]
        return (
            ""
            if used_bytes >= self.plan["bytes"] - 2 * _MEMORY_CHUNK_BYTES
            else f"{used_bytes} of {self.plan['bytes']} bytes are in use"
        )

    def why_not_recovered(self) -> str:
        return "the hog still runs" if lease.find_background_process(self.fault_id) else ""

    def _read_usage_and_limit(self) -> tuple[int, int]:
        return read_machine_memory_usage() if self.plan["whole"] else read_cgroup_memory_usage()

    def _count_oom_kills(self) -> int:
        return _read_counters(Path("/proc/vmstat"))["oom_kill"] if self.plan["whole"] else count_cgroup_oom_kills()


def _allocate_memory_chunk() -> mmap.mmap:
    """Allocate a chunk of memory, and write to each page so that the chunk occupies real RAM.

    MAP_POPULATE maps all pages at once. Without it, the allocation is 17 times slower on User Mode Linux.
    """
    chunk = mmap.mmap(-1, _MEMORY_CHUNK_BYTES, flags=_PRIVATE_MMAP_FLAGS | _MAP_POPULATE)
    chunk[:: mmap.PAGESIZE] = b"x" * (_MEMORY_CHUNK_BYTES // mmap.PAGESIZE)  # the kernel may reclaim zero-filled pages
    return chunk


def read_machine_memory_usage() -> tuple[int, int]:
    """Return the machine's used and total memory in bytes.

    The values come from /proc/meminfo, because the root control group does not track them.
    """
    meminfo_kib = _read_counters(Path("/proc/meminfo"))
    return (meminfo_kib["MemTotal:"] - meminfo_kib["MemAvailable:"]) * 1024, meminfo_kib["MemTotal:"] * 1024


def _read_counters(file: Path) -> dict[str, int]:
    lines = file.read_text(encoding="utf-8").splitlines()
    return {fields[0]: int(fields[1]) for fields in map(str.split, lines)}


def read_cgroup_memory_usage() -> tuple[int, int]:
    """Return the memory usage and memory limit of this node's control group, in bytes.

    The limit is 0 if memory is unlimited.
    """
    for usage_file, limit_file in (
        ("memory/memory.usage_in_bytes", "memory/memory.limit_in_bytes"),
        ("memory.current", "memory.max"),
    ):
        cgroup_root = Path("/sys/fs/cgroup")
        if (cgroup_root / usage_file).exists():
            limit_text = (cgroup_root / limit_file).read_text(encoding="utf-8").strip()
            limit_bytes = (
                0 if limit_text == "max" or int(limit_text) > _NO_MEMORY_LIMIT_THRESHOLD_BYTES else int(limit_text)
            )
            return int((cgroup_root / usage_file).read_text(encoding="utf-8")), limit_bytes
    return 0, 0


def count_cgroup_oom_kills() -> int:
    """Return how many of this node's processes the OOM killer has killed, or 0 if the number is not available."""
    for path in ("memory/memory.oom_control", "memory.events"):
        counter_file = Path("/sys/fs/cgroup") / path
        if counter_file.exists():
            return _read_counters(counter_file).get("oom_kill", 0)
    return 0
