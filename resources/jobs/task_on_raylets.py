"""Run a task on each given raylet. Usage: task_on_raylets.py GCS_ADDRESS LOCAL_RAYLET_PID SECONDS NODE_ID...

Prints "connected", and then "ran on NODE_ID" for each task that finishes in time.
"""

import gc
import os
import sys
from pathlib import Path

address, raylet_pid, seconds, *node_ids = sys.argv[1:]
gc.disable()  # collections take much of the time of Ray's import

# The raylet has the cluster's token, certificates and timeouts. Ray reads them when it is imported.
for entry in Path(f"/proc/{raylet_pid}/environ").read_bytes().split(b"\0"):
    name, _, value = os.fsdecode(entry).partition("=")
    if name.startswith("RAY_"):
        os.environ[name] = value

import ray  # noqa: E402
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy  # noqa: E402


@ray.remote(num_cpus=0)
def get_node_id() -> str:
    """Return the ID of this node. The task reserves no CPU, because the node may be busy or offer none."""
    return ray.get_runtime_context().get_node_id()


ray.init(address=address, logging_level="ERROR", log_to_driver=False)
print("connected", flush=True)
tasks = [
    get_node_id.options(scheduling_strategy=NodeAffinitySchedulingStrategy(node_id, soft=False)).remote()
    for node_id in node_ids
]
for task in ray.wait(tasks, num_returns=len(tasks), timeout=float(seconds))[0]:
    try:
        print("ran on", ray.get(task), flush=True)
    except ray.exceptions.RayError as error:
        print("failed:", error, flush=True)
ray.shutdown()  # at exit, Ray would first sleep for half a second
