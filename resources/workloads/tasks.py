"""Short tasks on all nodes. Ray may retry half of them when their process or node dies.

Ray promises: such a task is run again up to max_retries times, so that it gets its answer; with max_retries=0 it fails
with an error of Ray's, and is never run twice.
https://docs.ray.io/en/latest/ray-core/fault_tolerance/tasks.html
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import ray
from executions import log_execution

if TYPE_CHECKING:
    from driver import Request

EVERY_SECONDS = 0.1


@ray.remote(scheduling_strategy="SPREAD")
def square(run: str, request: str, number: int) -> int:
    """The square of a number."""
    with log_execution(run, request, cpus=1):
        return number**2


async def begin(run: str) -> None:
    """Warm up a worker process on each node."""
    await asyncio.gather(*(square.remote(run, "begin", 0) for _ in ray.nodes()))


async def answer(request: Request) -> int:
    """Ask for one square."""
    again = request.number % 2 == 0
    request.ask(expects=request.number**2, again=again)
    task = square.options(max_retries=3 if again else 0)
    return await task.remote(request.run, request.id, request.number)
