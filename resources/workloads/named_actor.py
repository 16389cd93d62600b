"""Calls to one detached actor, which is looked up by name each time.

Ray promises: a name belongs to one actor at a time, and with max_restarts it is started again when its node dies.
https://docs.ray.io/en/latest/ray-core/actors/named-actors.html
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import ray
from executions import COUNTER_ACTOR_OPTIONS, Counter
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

if TYPE_CHECKING:
    from driver import Request

EVERY_SECONDS = 0.2
NAME = "the coordinator"
Coordinator = ray.remote(**COUNTER_ACTOR_OPTIONS)(Counter)


async def begin(run: str) -> None:
    """Start the actor on the last worker."""
    last = max((node for node in ray.nodes() if node["Alive"]), key=lambda node: node["NodeName"])
    there = NodeAffinitySchedulingStrategy(last["NodeID"], soft=True)
    coordinator = Coordinator.options(name=NAME, lifetime="detached", scheduling_strategy=there).remote(run, NAME)
    await coordinator.add.remote("begin")


async def answer(request: Request) -> dict[str, str | int]:
    """Look the actor up by name, and call it."""
    request.ask(key=NAME, again=False)
    coordinator = await asyncio.to_thread(ray.get_actor, NAME)
    return await coordinator.add.remote(request.id)


async def end(_run: str) -> None:
    """Kill the detached actor, which would outlive its driver."""
    ray.kill(await asyncio.to_thread(ray.get_actor, NAME))
