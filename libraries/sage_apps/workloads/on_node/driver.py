"""Run workloads on the head node, and log the outcome of each request as a line of JSON.

Usage: driver.py GCS_ADDRESS RUN SLOWDOWN WORKLOAD...

RUN is a unique ID for this run. SLOWDOWN multiplies the request intervals and the timeouts. Each WORKLOAD is a module
in this script's directory. The module must define the request interval ``EVERY_SECONDS`` and the coroutine ``answer``,
which sends one request and returns its result. It may define ``begin`` and ``end`` for setup and cleanup. To stop the
workloads, create a file named ``enough`` in the same directory.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import sys
import time
from pathlib import Path
from types import ModuleType
from typing import Any

SLOW_SECONDS = 1.0
"""The latency above which an answer is late. A workload can override it with its own ``SLOW_SECONDS``."""
MIN_STABLE_LATENCY_SECONDS = 2.0
STOP_GRACE_PERIOD_SECONDS = 60.0
"""The maximum time for which a workload continues after it is asked to stop.

It stops sooner if MIN_STABLE_LATENCY_SECONDS pass without a late answer.
"""
MAX_ERROR_CHARACTERS = 500
"""The maximum length of a logged error message."""
SCRIPT_DIRECTORY = Path(__file__).parent


class Request:
    """One request to the cluster."""

    def __init__(self, workload: RunningWorkload, number: int) -> None:
        self.run = workload.run
        self.number = number
        self.id = f"{workload.name} {number}"
        self._workload = workload
        self._key = ""
        self._sent_at = time.monotonic()

    def ask(self, expects: object = None, *, key: str = "", again: bool = True) -> None:
        """Record that the request is being sent.

        ``expects`` is the correct answer. ``key`` identifies what the request is sent to, such as an actor. ``again``
        says whether Ray may execute the request more than once.
        """
        self._key = key
        self._sent_at = self._workload.pending_start_times[self.id] = time.monotonic()
        self._log_event("asked", expects=expects, key=key, again=again)

    async def perform(self) -> None:
        """Send the request, await the answer, and log the outcome. A cancelled request is logged as unanswered."""
        self._workload.pending_start_times[self.id] = self._sent_at
        try:
            answer = await self._workload.program.answer(self)
        except asyncio.CancelledError:
            self._log_event("unanswered", seconds=time.monotonic() - self._sent_at)
        except Exception as error:  # noqa: BLE001 - every error is logged, and the checks evaluate it later
            self._workload.failure_start_times.setdefault(self._key, self._sent_at)
            error_details = {
                "error": type(error).__name__,
                "by_ray": is_ray_error(error),
                "said": str(error)[-MAX_ERROR_CHARACTERS:],
            }
            self._log_event("failed", seconds=time.monotonic() - self._sent_at, **error_details)
        else:
            self._workload.failure_start_times.pop(self._key, None)
            self._log_event("answered", seconds=time.monotonic() - self._sent_at, answer=answer)
        finally:
            self._workload.pending_start_times.pop(self.id, None)

    def _log_event(self, event: str, **details: object) -> None:
        print_event(event, work=self._workload.name, request=self.id, **details)


class RunningWorkload:
    """A running workload. It sends requests at a steady rate, regardless of earlier requests' outcomes."""

    def __init__(self, run_id: str, name: str, program: ModuleType, slowdown: float) -> None:
        self.run = run_id
        self.name = name.replace("_", " ")
        self.program = program
        self._slowdown = slowdown
        self.pending_start_times: dict[str, float] = {}
        """The start time of each pending request."""
        self.failure_start_times: dict[str, float] = {}
        """Maps each request key that is currently failing to the time at which its failures began."""

    async def send_requests(self) -> None:
        """Send requests at a steady rate until asked to stop.

        Stopping is not immediate: requests continue until the latency is back to normal or a grace period expires.
        """
        await self._call_hook("begin")
        print_event("begun", work=self.name)
        start_time = stable_period_start = time.monotonic()
        request_interval_seconds = self.program.EVERY_SECONDS * self._slowdown
        max_latency_seconds = getattr(self.program, "SLOW_SECONDS", SLOW_SECONDS) * self._slowdown
        stable_period_seconds = MIN_STABLE_LATENCY_SECONDS * self._slowdown
        grace_period_seconds = STOP_GRACE_PERIOD_SECONDS * self._slowdown
        stop_requested_at = 0.0
        request_tasks: list[asyncio.Future[None]] = []
        while not stop_requested_at or (
            time.monotonic()
            < min(stable_period_start + stable_period_seconds, stop_requested_at + grace_period_seconds)
        ):
            request_tasks.append(asyncio.ensure_future(Request(self, len(request_tasks)).perform()))
            await asyncio.sleep(max(0.0, start_time + len(request_tasks) * request_interval_seconds - time.monotonic()))
            now = time.monotonic()
            if (
                now - min([now, *self.pending_start_times.values(), *self.failure_start_times.values()])
                > max_latency_seconds
            ):
                stable_period_start = now
            if not stop_requested_at and (SCRIPT_DIRECTORY / "enough").exists():
                stop_requested_at = stable_period_start = now  # a very recent fault may not have delayed any answer yet
        _, pending_requests = await asyncio.wait(request_tasks, timeout=stable_period_seconds + max_latency_seconds)
        for request in pending_requests:
            request.cancel()
        await asyncio.gather(*request_tasks)
        await self._call_hook("end")
        print_event("over", work=self.name)

    async def _call_hook(self, hook_name: str) -> None:
        """Call the workload's setup or cleanup hook, if it has one."""
        if hook := getattr(self.program, hook_name, None):
            await hook(self.run)


def print_event(event: str, **details: object) -> None:
    """Print an event to standard output as one line of JSON."""
    print(json.dumps({"monotonic": time.monotonic(), "event": event, **details}, default=repr), flush=True)  # noqa: T201


def is_ray_error(error: Exception) -> bool:
    """Return whether an error is a failure of Ray itself, as opposed to an exception in the workload's code."""
    ray_exceptions_module: Any = importlib.import_module("ray.exceptions")
    error = getattr(error, "cause", None) or error  # a task's error may wrap a failure of Ray
    return isinstance(error, ray_exceptions_module.RayError) and not isinstance(
        error, ray_exceptions_module.RayTaskError
    )


async def main(gcs_address: str, run_id: str, slowdown: float, workload_names: list[str]) -> None:
    ray: Any = importlib.import_module("ray")
    packages = [str(path) for path in (SCRIPT_DIRECTORY / "packages").glob("*") if path.suffix != ".dist-info"]
    ray.init(
        address=gcs_address,
        namespace=run_id,
        logging_level="ERROR",
        log_to_driver=False,
        runtime_env={"py_modules": packages} if packages else None,
    )
    print_event(
        "cluster", cpus={node["NodeName"]: node["Resources"].get("CPU", 0) for node in ray.nodes() if node["Alive"]}
    )
    modules = {name: importlib.import_module(name) for name in ["executions", *workload_names]}
    # The other nodes have none of these files.
    for name in {path.stem for path in SCRIPT_DIRECTORY.glob("*.py")} & set(sys.modules):
        ray.cloudpickle.register_pickle_by_value(sys.modules[name])
    await asyncio.gather(
        *(RunningWorkload(run_id, name, modules[name], slowdown).send_requests() for name in workload_names)
    )


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1], sys.argv[2], float(sys.argv[3]), sys.argv[4:]))
