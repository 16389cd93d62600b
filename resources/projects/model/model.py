"""A Serve application that answers with the release of its class, and with that of a module that it imports."""

import weights
from ray import serve

BUILT_FROM = weights.VERSION  # Serve pickles this value with the class


@serve.deployment(num_replicas=2, max_replicas_per_node=1, ray_actor_options={"num_cpus": 0.5})
class Model:
    """Has one replica on each of two workers, and no room for a third."""

    def __init__(self) -> None:
        weights.load()

    def __call__(self, _request: object) -> str:
        return f"{BUILT_FROM}+{weights.VERSION}"


app = Model.bind()
