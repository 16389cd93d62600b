"""Calls to a counter actor on each worker. Ray restarts an actor whose process or node dies.

Ray promises: an actor with max_restarts is started again, with a new state; a call of it is executed at most once
unless max_task_retries says otherwise, and fails with an error of Ray's when its answer was lost.
https://docs.ray.io/en/latest/ray-core/fault_tolerance/actors.html
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import ray
from executions import COUNTER_ACTOR_OPTIONS, Counter
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

if TYPE_CHECKING:
    from driver import Request

EVERY_SECONDS = 0.1
RemoteCounter = ray.remote(**COUNTER_ACTOR_OPTIONS)(Counter)
counters: list[tuple[str, ray.actor.ActorHandle]] = []


async def begin(run: str) -> None:
    """Start the counters on all nodes except the driver's."""
    here = ray.get_runtime_context().get_node_id()
    for node in ray.nodes():
        if node["Alive"] and node["NodeID"] != here:
            there = NodeAffinitySchedulingStrategy(node["NodeID"], soft=True)
            key = f"the counter of {node['NodeName']}"
            counters.append((key, RemoteCounter.options(scheduling_strategy=there).remote(run, key)))
    for _, counter in counters:
        await counter.add.remote("begin")


async def answer(request: Request) -> dict[str, str | int]:
    """Call one of the counters."""
    key, counter = counters[request.number % len(counters)]
    request.ask(key=key, again=False)
    return await counter.add.remote(request.id)
