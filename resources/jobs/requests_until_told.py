"""Send ten requests a second to the head's Serve proxy, and run tasks, until /tmp/job.enough exists.

Every third request takes several seconds, so that each replica has some in flight when its worker is drained.
The answer is right if no request failed or stalled, no response mixed two releases, and every task had its result.
Usage: ... GCS_ADDRESS
"""

import os
import sys
import time
import urllib.error
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import ray

SLOWDOWN = float(os.environ.get("SAGE_SLOWDOWN", "1"))
LONG_REQUEST_SECONDS = 3
ENOUGH = Path("/tmp/job.enough")  # noqa: S108 - on the head

ray.init(address=sys.argv[1], logging_level="ERROR", log_to_driver=False)
opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


@ray.remote(num_cpus=0.1, max_retries=5)
def square(number: int) -> int:
    """The square of a number."""
    return number * number


def ask(seconds: int) -> str:
    """The release that answered, or what went wrong."""
    try:
        response = opener.open(f"http://127.0.0.1:8000/?seconds={seconds}", timeout=seconds + 5 * SLOWDOWN)
        built_from, imported = response.read().decode().split("+")
    except urllib.error.HTTPError as error:
        return f"wrong: {error} at {time.strftime('%X')}: {error.read(500)!r}"
    except (OSError, ValueError) as error:
        return f"wrong: {error}"
    return built_from if built_from == imported else f"wrong: a class of {built_from} with a module of {imported}"


requests, tasks = [], []
with ThreadPoolExecutor(max_workers=100) as pool:
    print("running", flush=True)
    while not ENOUGH.exists():
        requests.append(pool.submit(ask, 0 if len(requests) % 3 else LONG_REQUEST_SECONDS))
        if len(requests) % 10 == 1:
            tasks.append(square.remote(len(tasks)))
        time.sleep(0.1 * SLOWDOWN)
outcomes = Counter(request.result() for request in requests)
are_tasks_right = ray.get(tasks, timeout=60 * SLOWDOWN) == [number * number for number in range(len(tasks))]
print(dict(outcomes), f"{len(tasks)} tasks, right: {are_tasks_right}", flush=True)
is_right = outcomes and are_tasks_right and not any(outcome.startswith("wrong") for outcome in outcomes)
print(f"answer {'right' if is_right else 'wrong'}", flush=True)
