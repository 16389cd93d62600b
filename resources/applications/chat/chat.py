"""A Ray Serve application that streams tokens in OpenAI's format. Each replica has an engine on another node.

``app`` restarts a dead engine. ``fragile`` does not, and then answers for ever with status 200 and an error event.
"""

import asyncio
import json
from collections.abc import AsyncIterator

import ray
from ray import serve
from ray.exceptions import RayActorError
from starlette.responses import StreamingResponse

TOKENS = ("The", " capital", " of", " France", " is", " Par", "is", ".")
SECONDS_PER_TOKEN = 0.05


def format_event(**fields: object) -> str:
    """Return a server-sent event with these JSON fields."""
    return f"data: {json.dumps(fields)}\n\n"


class Engine:
    """Stands in for a language model."""

    async def generate(self, position: int) -> str:
        """Return the token at a position of the answer."""
        await asyncio.sleep(SECONDS_PER_TOKEN)
        return TOKENS[position]


@serve.deployment(
    num_replicas=2, max_replicas_per_node=1, max_ongoing_requests=100, ray_actor_options={"num_cpus": 0.5}
)
class Chat:
    """Streams its engine's tokens."""

    def __init__(self, restarts: int) -> None:
        elsewhere = {"ray.io/node-id": f"!{ray.get_runtime_context().get_node_id()}"}
        engine = ray.remote(Engine).options(
            num_cpus=0.25, label_selector=elsewhere, max_restarts=restarts, max_task_retries=restarts
        )
        self._engine = engine.remote()
        ray.get(self._engine.generate.remote(0))

    async def _stream(self) -> AsyncIterator[str]:
        try:
            for position in range(len(TOKENS)):
                token = await self._engine.generate.remote(position)
                yield format_event(choices=[{"index": 0, "delta": {"content": token}, "finish_reason": None}])
            yield format_event(choices=[{"index": 0, "delta": {}, "finish_reason": "stop"}])
        except RayActorError:
            yield format_event(error={"message": "the engine is dead", "code": 500})
        yield "data: [DONE]\n\n"

    async def __call__(self) -> StreamingResponse:
        return StreamingResponse(self._stream(), media_type="text/event-stream")


app = Chat.bind(restarts=-1)
fragile = Chat.bind(restarts=0)
