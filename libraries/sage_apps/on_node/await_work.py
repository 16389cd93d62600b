"""Exit with 0 as soon as the title of a Ray worker process matches a pattern, or with 1 after a time limit.

Usage: await_work.py exists|works PATTERN SECONDS [PID,PID,...]

A worker process has a task's name in its title only while the task runs, which can be less than a millisecond. An idle
actor's title looks like a task's, so with ``works`` a title counts only if it names a method, or if it comes or goes.
"""

from __future__ import annotations

import re
import sys
import time
from pathlib import Path

SAMPLE_INTERVAL_SECONDS = 0.001


def read_title(process: Path) -> str:
    try:
        return (process / "cmdline").read_bytes().decode(errors="replace")
    except OSError:
        return ""


def main(mode: str, pattern: str, seconds: str, pids: str | None = None) -> int:
    workers = [process for process in Path("/proc").glob("[0-9]*") if read_title(process).startswith("ray::")]
    workers = [worker for worker in workers if pids is None or worker.name in pids.split(",")]
    busy_title = re.compile(f"ray::{pattern}")
    titles = {worker: set[str]() for worker in workers}
    deadline = time.monotonic() + float(seconds)
    while time.monotonic() < deadline:
        for worker, seen in titles.items():
            if title := read_title(worker):
                seen.add(title.partition("\0")[0].strip())
            if any(busy_title.match(one) and (mode == "exists" or "." in one or len(seen) > 1) for one in seen):
                return 0
        time.sleep(SAMPLE_INTERVAL_SECONDS)
    return 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
