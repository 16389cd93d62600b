"""Sum squares in many short tasks with retries; print "running", then the answer. Usage: ... GCS_ADDRESS [LOST]

With LOST, one task on each worker stays unfinished until that many of them were retried: there is no answer unless
that many workers failed while they had work of this job.
"""

import os
import sys
import time

import ray
from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy

SLOWDOWN = float(os.environ.get("SAGE_SLOWDOWN", "1"))
LOST = int(sys.argv[2]) if sys.argv[2:] else 0
POLL_SECONDS = 0.2 * SLOWDOWN

ray.init(address=sys.argv[1], logging_level="ERROR", log_to_driver=False)


@ray.remote(num_cpus=0)
class Attempts:
    """Counts the attempts of the held tasks."""

    def __init__(self) -> None:
        self.by_task: dict[int, int] = {}

    def begin(self, task: int) -> None:
        """Count one attempt of this task."""
        self.by_task[task] = self.by_task.get(task, 0) + 1

    def at_least(self, attempts: int) -> int:
        """How many tasks have had this many attempts or more."""
        return sum(count >= attempts for count in self.by_task.values())


@ray.remote(max_retries=5, num_cpus=0.5)
def square_sum(begin: int, end: int) -> int:
    """The sum of the squares of a range, slowly."""
    time.sleep(0.5)
    return sum(number * number for number in range(begin, end))


@ray.remote(max_retries=5, num_cpus=0)
def held_square_sum(begin: int, end: int, attempts: ray.actor.ActorHandle) -> int:
    """The sum of the squares of a range, held back until LOST of these tasks have been retried."""
    ray.get(attempts.begin.remote(begin))
    while ray.get(attempts.at_least.remote(2)) < LOST:
        time.sleep(POLL_SECONDS)
    return sum(number * number for number in range(begin, end))


def hold_on_workers(ranges: list[tuple[int, int]]) -> list[ray.ObjectRef]:
    """Start a held task on each worker for one of the ranges, and return when all of them run."""
    head = ray.get_runtime_context().get_node_id()
    attempts = Attempts.options(scheduling_strategy=NodeAffinitySchedulingStrategy(head, soft=False)).remote()
    workers = [node["NodeID"] for node in ray.nodes() if node["Alive"] and node["NodeID"] != head]
    places = [NodeAffinitySchedulingStrategy(worker, soft=True) for worker in workers]
    held = [
        held_square_sum.options(scheduling_strategy=place).remote(*part, attempts)
        for place, part in zip(places, ranges, strict=False)
    ]
    while ray.get(attempts.at_least.remote(1)) < len(held):
        time.sleep(POLL_SECONDS)
    return held


parts = [(begin, begin + 200) for begin in range(0, 10_000, 200)]
tasks = hold_on_workers(parts) if LOST else []
tasks += [square_sum.remote(*part) for part in parts[len(tasks) :]]
ray.wait(tasks, num_returns=5, timeout=60 * SLOWDOWN)
print("running", flush=True)
print(f"answer {sum(ray.get(tasks, timeout=120 * SLOWDOWN))}", flush=True)
