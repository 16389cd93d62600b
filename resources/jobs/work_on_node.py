"""Run one long task on a node; print "running", then its host. Usage: ... GCS_ADDRESS NODE SECONDS"""

import os
import socket
import sys
import time

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

SLOWDOWN = float(os.environ.get("SAGE_SLOWDOWN", "1"))

ray.init(address=sys.argv[1], logging_level="ERROR", log_to_driver=False)
node = next(n["NodeID"] for n in ray.nodes() if n["NodeName"] == sys.argv[2] and n["Alive"])


@ray.remote(num_cpus=0)
class Signal:
    """Signals the driver that the work has begun."""

    def __init__(self) -> None:
        self.sent = False

    def send(self) -> None:
        """Record that the work has begun."""
        self.sent = True

    def was_sent(self) -> bool:
        """Whether the work has begun."""
        return self.sent


@ray.remote(max_retries=0)
def work(signal: ray.actor.ActorHandle, seconds: float) -> str:
    """Sleep, then return the node's host name. Ray may not retry this task."""
    ray.get(signal.send.remote())
    time.sleep(seconds)
    return socket.gethostname()


here = NodeAffinitySchedulingStrategy(ray.get_runtime_context().get_node_id(), soft=False)
signal = Signal.options(scheduling_strategy=here).remote()
there = NodeAffinitySchedulingStrategy(node, soft=False)
task = work.options(scheduling_strategy=there).remote(signal, float(sys.argv[3]))
while not ray.get(signal.was_sent.remote()):
    time.sleep(0.1)
print("running", flush=True)
print(f"answer {ray.get(task, timeout=120 * SLOWDOWN)}", flush=True)
ray.shutdown()  # at exit, Ray would first sleep for half a second
