"""Print the greeting that a task imports on each node. Usage: greeting_on_every_node.py GCS_ADDRESS"""

import json
import os
import socket
import sys
from importlib import import_module
from importlib.util import find_spec

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

SLOWDOWN = float(os.environ.get("SAGE_SLOWDOWN", "1"))

ray.init(address=sys.argv[1], logging_level="ERROR", log_to_driver=False)


@ray.remote(num_cpus=0)
def read_greeting() -> tuple[str, str]:
    """Return the host name and the example project's greeting, or "no code" without the project."""
    return socket.gethostname(), import_module("greeting").GREETING if find_spec("greeting") else "no code"


tasks = [
    read_greeting.options(scheduling_strategy=NodeAffinitySchedulingStrategy(node["NodeID"], soft=False)).remote()
    for node in ray.nodes()
    if node["Alive"]
]
print(json.dumps(dict(ray.get(tasks, timeout=60 * SLOWDOWN))))
