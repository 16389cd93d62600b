"""Tasks in a placement group of two bundles on different nodes.

Ray promises: with STRICT_SPREAD the bundles of a group are on different nodes, also after one of these nodes died and
its bundle was moved to another.
https://docs.ray.io/en/latest/ray-core/scheduling/placement-group.html
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import ray
from executions import log_execution
from ray.util.placement_group import PlacementGroup, placement_group, remove_placement_group
from ray.util.scheduling_strategies import PlacementGroupSchedulingStrategy

if TYPE_CHECKING:
    from driver import Request

EVERY_SECONDS = 0.25
PLACES = 2
BYTES = 1_000_000
groups: list[PlacementGroup] = []


@ray.remote(num_cpus=0, memory=BYTES)
def where(run: str, request: str) -> str:
    """The node of this task's bundle."""
    with log_execution(run, request):
        return ray.get_runtime_context().get_node_id()


async def nodes(run: str, request: str) -> int:
    """Count the distinct nodes that hold the bundles."""
    places = [PlacementGroupSchedulingStrategy(groups[0], placement_group_bundle_index=i) for i in range(PLACES)]
    found = [where.options(scheduling_strategy=place).remote(run, request) for place in places]
    return len(set(await asyncio.gather(*found)))


async def begin(run: str) -> None:
    """Create the placement group, and start a process in each bundle."""
    groups.append(placement_group([{"memory": BYTES}] * PLACES, strategy="STRICT_SPREAD"))
    await nodes(run, "begin")


async def answer(request: Request) -> int:
    """Check that the bundles are on different nodes."""
    request.ask(expects=PLACES)
    return await nodes(request.run, request.id)


async def end(_run: str) -> None:
    """Remove the placement group."""
    remove_placement_group(groups[0])
