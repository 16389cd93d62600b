"""The check that a container node's memory limit holds, for runc and Docker Compose."""

from __future__ import annotations

import signal

import psutil

from sage_lab import Lab
from sage_lab.topology import MIB

CHUNK = 4 * MIB
EXCESS = 64 * MIB
MADV_PAGEOUT = 21
"""From asm-generic/mman-common.h."""
ALLOCATE = f"""
import mmap, sys
held = []
for number in range(int(sys.argv[1])):
    held.append(mmap.mmap(-1, {CHUNK}, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE))
    if number < {4 * EXCESS // CHUNK}:
        held[-1].madvise({MADV_PAGEOUT})
"""
"""Pages out its first chunks, as an allocation that outruns the swap device is killed even without a swap limit."""
EVENTS = "cd /sys/fs/cgroup && grep -hs '^oom_kill ' memory.events memory/memory.oom_control"


def assert_killed_over_its_limit(lab: Lab, node: str) -> None:
    """Allocate a little more than the node's limit, which would succeed if the node could swap."""

    def oom_kills() -> int:
        return int(lab.run(node, ["sh", "-c", EVENTS]).stdout.split()[1])

    before = oom_kills()
    chunks = (lab.topology.memory + lab.topology.disk + EXCESS) // CHUNK
    ended = lab.run(node, [lab.node(node).python, "-I", "-c", ALLOCATE, str(chunks)], timeout=60)
    assert ended.returncode == 128 + signal.SIGKILL, f"{ended.stderr}; the host's swap: {psutil.swap_memory()}"
    assert oom_kills() > before
    assert lab.node(node).health().ssh
