"""Run a task that needs two GPUs, three "fast_disk" and the label zone=east. Usage: ... GCS_ADDRESS

The answer is the task's host, its GPUs, and its variable TEAM. Ray never schedules it unless a node offers all that.
"""

import os
import socket
import sys

import ray

SLOWDOWN = float(os.environ.get("SAGE_SLOWDOWN", "1"))

ray.init(address=sys.argv[1], logging_level="ERROR", log_to_driver=False)


@ray.remote(num_gpus=2, resources={"fast_disk": 3}, label_selector={"zone": "east"})
def describe() -> str:
    """Return the task's host name, number of GPUs and TEAM variable."""
    return f"{socket.gethostname()}, {len(ray.get_gpu_ids())} GPUs, team {os.environ.get('TEAM')}"


task = describe.remote()
print("running", flush=True)
print(f"answer {ray.get(task, timeout=30 * SLOWDOWN)}", flush=True)
ray.shutdown()  # at exit, Ray would first sleep for half a second
