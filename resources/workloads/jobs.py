"""Jobs that are submitted through the dashboard and run to completion.

Ray promises: a job that was accepted comes to one final state, and its log has all that it wrote.
https://docs.ray.io/en/latest/cluster/running-applications/job-submission/index.html
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

import ray
from ray.job_submission import JobSubmissionClient

if TYPE_CHECKING:
    from driver import Request

EVERY_SECONDS = 3.0
SLOW_SECONDS = 15.0
POLL_SECONDS = 0.5
LINES = 100
Answer = TypeVar("Answer")


async def ask(question: Callable[[JobSubmissionClient], Answer]) -> Answer:
    """Return the dashboard's response. Retry while it is down, as a user of `ray job submit` would."""
    address = f"http://{ray._private.worker.global_worker.node.webui_url}"
    while True:
        try:
            return await asyncio.to_thread(lambda: question(JobSubmissionClient(address)))
        except OSError:
            await asyncio.sleep(POLL_SECONDS)


async def answer(request: Request) -> list[str | int]:
    """Submit a job, wait until it ends, and read its log."""
    job = request.id.replace(" ", "-")
    program = f"python3 -c 'for line in range({LINES}): print(\"{job}\", line)'"
    request.ask(expects=["SUCCEEDED", LINES])
    known = [one.submission_id for one in await ask(lambda client: client.list_jobs())]
    if job not in known:
        await ask(lambda client: client.submit_job(entrypoint=program, submission_id=job))
    while not (state := await ask(lambda client: client.get_job_status(job))).is_terminal():
        await asyncio.sleep(POLL_SECONDS)
    log = await ask(lambda client: client.get_job_logs(job))
    return [state.value, sum(line.startswith(job) for line in log.splitlines())]
