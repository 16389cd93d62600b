"""A Ray Core job: adds the numbers below --tasks, each multiplied by the variable FACTOR in a task of its own."""

import argparse
import os
import time

import ray

# A slow lab takes longer to inject a fault, and the tasks must still be running then.
TASK_SECONDS = 1.5 * float(os.environ.get("SAGE_SLOWDOWN", "1"))


@ray.remote
def multiplied(number: int) -> int:
    time.sleep(TASK_SECONDS)
    return number * int(os.environ.get("FACTOR", "1"))


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--tasks", type=int, default=9)
options = parser.parse_args()

ray.init()
print(f"total {sum(ray.get([multiplied.remote(number) for number in range(options.tasks)]))}")
