"""A Serve application that answers with the release of its class, and with that of a module that it imports."""

import asyncio

import weights
from ray import serve
from starlette.requests import Request

BUILT_FROM = weights.VERSION  # Serve pickles this value with the class


@serve.deployment(
    num_replicas=2,
    max_replicas_per_node=1,
    max_ongoing_requests=100,
    # Serve gives a deployment with a runtime_env none of its application's variables.
    ray_actor_options={"num_cpus": 0.5, "runtime_env": {"env_vars": {"OMP_NUM_THREADS": "1"}}},
)
class Model:
    """Has one replica on each of two workers, and no room for a third."""

    def __init__(self) -> None:
        weights.load()

    async def __call__(self, request: Request) -> str:
        await asyncio.sleep(float(request.query_params.get("seconds", 0)))
        return f"{BUILT_FROM}+{weights.VERSION}"


app = Model.bind()
