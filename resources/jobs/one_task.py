"""Runs one task on the named worker, or elsewhere if that is lost: one_task.py WORKER SECONDS MAX_RETRIES.

The task creates ~/task.started on its node.
"""

import sys
import time
from pathlib import Path

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy


@ray.remote(num_cpus=0.01)
def work(seconds: float) -> None:
    (Path.home() / "task.started").touch()
    time.sleep(seconds)


worker, seconds, retries = sys.argv[1:]
ray.init()
node = next(node["NodeID"] for node in ray.nodes() if node["Alive"] and node["NodeName"] == worker)
there, began = NodeAffinitySchedulingStrategy(node, soft=True), time.monotonic()
ray.get(work.options(scheduling_strategy=there, max_retries=int(retries)).remote(float(seconds)))
print(f"seconds: {time.monotonic() - began}")
