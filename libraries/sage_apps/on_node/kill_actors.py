"""Kill the named actors that an earlier run of a job has left behind.

Usage: kill_actors.py ACTORS

ACTORS is a JSON list of ``[namespace, name]`` pairs.
"""

from __future__ import annotations

import importlib
import json
import sys
from contextlib import suppress


def main(actors: str) -> None:
    ray = importlib.import_module("ray")
    ray.init(log_to_driver=False)
    for namespace, name in json.loads(actors):
        with suppress(ValueError):  # the actor has died since
            ray.kill(ray.get_actor(name, namespace))


if __name__ == "__main__":
    main(sys.argv[1])
