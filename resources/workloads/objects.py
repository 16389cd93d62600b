"""More objects than fit in the object stores, which tasks on all nodes read and replace.

Ray promises: what does not fit into the object store is spilled to disk and restored; an object that was lost with its
node is made again by the task that made it. Whoever reads one gets what was put in.
https://docs.ray.io/en/latest/ray-core/fault_tolerance/objects.html
"""

from __future__ import annotations

import asyncio
import hashlib
from collections import defaultdict
from typing import TYPE_CHECKING

import ray
from executions import log_execution

if TYPE_CHECKING:
    from driver import Request

EVERY_SECONDS = 0.25
OBJECTS = 30
BYTES = 10_000_000
held: list[ray.ObjectRef] = []
locks: defaultdict[int, asyncio.Lock] = defaultdict(asyncio.Lock)


def content(number: int) -> bytes:
    """The expected content of an object."""
    seed = hashlib.sha256(str(number).encode()).digest()
    return seed * (BYTES // len(seed))


@ray.remote(scheduling_strategy="SPREAD")
def make(number: int) -> bytes:
    """One object, kept on the node that made it."""
    return content(number)


@ray.remote(scheduling_strategy="SPREAD")
def read(run: str, request: str, data: bytes) -> str:
    """The digest of an object."""
    with log_execution(run, request, cpus=1):
        return hashlib.sha256(data).hexdigest()


async def begin(run: str) -> None:
    """Create all objects."""
    for number in range(OBJECTS):
        held.append(make.remote(number))
        await read.remote(run, "begin", held[-1])


async def answer(request: Request) -> str:
    """Read an object, and replace it with a new one."""
    number = request.number % OBJECTS
    request.ask(expects=hashlib.sha256(content(number)).hexdigest(), key=f"object {number}")
    # One read of an object at a time. Otherwise each waiting request would keep its own copy until the disk is full.
    async with locks[number]:
        old, held[number] = held[number], make.remote(number)
        return await read.remote(request.run, request.id, old)
