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


def content(number: int, size: int) -> bytes:
    """The expected content of an object."""
    seed = hashlib.sha256(str(number).encode()).digest()
    return seed * (size // len(seed))


@ray.remote(scheduling_strategy="SPREAD")
def make(number: int, size: int) -> bytes:
    """One object, kept on the node that made it."""
    return content(number, size)


@ray.remote(scheduling_strategy="SPREAD")
def read(run: str, request: str, data: bytes) -> str:
    """The digest of an object."""
    with log_execution(run, request, cpus=1):
        return hashlib.sha256(data).hexdigest()


class HeldObjects:
    """A fixed number of objects of ``size`` bytes each."""

    def __init__(self, size: int) -> None:
        self.size = size
        self.references: list[ray.ObjectRef] = []
        self.locks: defaultdict[int, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def begin(self, run: str) -> None:
        """Create all objects."""
        for number in range(OBJECTS):
            self.references.append(make.remote(number, self.size))
            await read.remote(run, "begin", self.references[-1])

    async def answer(self, request: Request) -> str:
        """Read an object, and replace it with a new one."""
        number = request.number % OBJECTS
        request.ask(expects=hashlib.sha256(content(number, self.size)).hexdigest(), key=f"object {number}")
        # One read of an object at a time. Otherwise each waiting request would keep its copy until the disk is full.
        async with self.locks[number]:
            old, self.references[number] = self.references[number], make.remote(number, self.size)
            return await read.remote(request.run, request.id, old)


held = HeldObjects(size=10_000_000)
begin, answer = held.begin, held.answer
