"""A SAGE stream that partitions numbers by key across all nodes, and squares them.

SAGE promises nothing when a node dies: its operators are actors that Ray does not restart, so the stream stalls without
an error. The client must resubmit a silent stream and resend the unanswered numbers, as this program does. Then every
number gets a correct answer.
"""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import ray
from executions import log_execution
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

if TYPE_CHECKING:
    from driver import Request

EVERY_SECONDS = 0.5
SLOW_SECONDS = 3.0
PATIENCE_SECONDS = 5.0
"""A stream that is silent for this long counts as dead."""
POLL_SECONDS = 0.5
KEYS = 16


def submit(name: str, run: str, ends: ray.actor.ActorHandle) -> str:
    """Begin a stream over all nodes that are alive, from and to the actor ``ends``. Only the nodes have SAGE."""
    from sage.common.core.functions import KeyByFunction, MapFunction, SinkFunction, SourceFunction  # noqa: PLC0415
    from sage.kernel.api import RemoteEnvironment  # noqa: PLC0415
    from sage.kernel.runtime.job_manager import JobManager  # noqa: PLC0415
    from sage.kernel.scheduler.decision import PlacementDecision  # noqa: PLC0415
    from sage.kernel.scheduler.impl import FIFOScheduler  # noqa: PLC0415

    nodes = [node["NodeID"] for node in ray.nodes() if node["Alive"]]

    class InTurn(FIFOScheduler):
        def make_decision(self, _: object) -> PlacementDecision:
            self.scheduled_count += 1
            return PlacementDecision(target_node=nodes[self.scheduled_count % len(nodes)])

    class Numbers(SourceFunction):
        def execute(self) -> tuple[str, int] | None:
            return ray.get(ends.take.remote())

    class Key(KeyByFunction):
        def execute(self, sent: tuple[str, int]) -> int:
            return sent[1] % KEYS

    class Square(MapFunction):
        def execute(self, sent: tuple[str, int]) -> tuple[str, int]:
            request, number = sent
            with log_execution(run, request):
                return request, number**2

    class Answers(SinkFunction):
        def execute(self, answer: tuple[str, int]) -> None:
            ends.give.remote(*answer)

    stream = RemoteEnvironment(name, scheduler=InTurn())
    stream.from_source(Numbers).keyby(Key).map(Square, parallelism=len(nodes)).sink(Answers)
    return JobManager(enable_daemon=False).submit_job(stream)


def delete(job: str) -> None:
    """End a stream, and the actors that are left of it."""
    from sage.kernel.runtime.job_manager import JobManager  # noqa: PLC0415 - the one that submitted it

    JobManager().delete_job(job, force=True)


@ray.remote(num_cpus=0)
class Ends:
    """The stream's source and sink: queues the input numbers, and hands the results to the waiting callers."""

    def __init__(self, run: str) -> None:
        self._run = run
        self._open: dict[str, tuple[int, asyncio.Future[int]]] = {}
        self._next: asyncio.Queue[tuple[str, int]] = asyncio.Queue()
        self._heard = 0.0
        self._job = ""

    async def ask(self, request: str, number: int) -> int:
        """Send a number through the stream."""
        if not self._open:
            self._heard = time.monotonic()
        self._open[request] = number, asyncio.get_running_loop().create_future()
        self._next.put_nowait((request, number))
        return await self._open[request][1]

    async def take(self) -> tuple[str, int] | None:
        """The next number for the stream; None when there is none for a while."""
        try:
            return await asyncio.wait_for(self._next.get(), POLL_SECONDS)
        except TimeoutError:
            return None

    async def give(self, request: str, answer: int) -> None:
        """Receive a result. A number that was sent twice may produce two."""
        self._heard = time.monotonic()
        if request in self._open:
            self._open.pop(request)[1].set_result(answer)

    async def keep_going(self) -> None:
        """Submit a stream, and another one in its place whenever it is silent for too long."""
        streams = 0
        while True:
            streams += 1
            here = ray.get_runtime_context().current_actor
            self._job = await asyncio.to_thread(submit, f"{self._run} {streams}", self._run, here)
            self._next = asyncio.Queue()
            for request, (number, _) in self._open.items():
                self._next.put_nowait((request, number))
            self._heard = time.monotonic()
            while not self._open or time.monotonic() - self._heard < PATIENCE_SECONDS:
                await asyncio.sleep(POLL_SECONDS)
            await self.stop()

    async def stop(self) -> None:
        """End the stream."""
        await asyncio.to_thread(delete, self._job)


streams: list[ray.actor.ActorHandle] = []


async def begin(run: str) -> None:
    """Submit the stream from the driver's node, and wait for one answer."""
    here = NodeAffinitySchedulingStrategy(ray.get_runtime_context().get_node_id(), soft=False)
    streams.append(Ends.options(scheduling_strategy=here).remote(run))
    streams[0].keep_going.remote()
    await streams[0].ask.remote("begin", 0)


async def answer(request: Request) -> int:
    """Send one number through the stream."""
    request.ask(expects=request.number**2)
    return await streams[0].ask.remote(request.id, request.number)


async def end(_run: str) -> None:
    """Stop the stream, because SAGE's actors would outlive their driver."""
    await streams[0].stop.remote()
    ray.kill(await asyncio.to_thread(ray.get_actor, "global_ray_queue_manager", "sage_global"))
