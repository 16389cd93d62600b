"""Print an event whenever this node starts or stops running Ray tasks and actors.

Usage: activity.py IGNORE_PATTERN

Ray processes whose titles match IGNORE_PATTERN are ignored. Processes that are already busy at startup are ignored too,
because they belong to another application. The script exits when a file named ``enough`` appears.
"""

from __future__ import annotations

import json
import os
import re
import sys
import time
from contextlib import suppress
from pathlib import Path

SAMPLE_INTERVAL_SECONDS = 0.05 * float(os.environ.get("SAGE_SLOWDOWN", "1"))
MAX_SCRIPT_RUNTIME_SECONDS = 6 * 3600
"""The sampler's maximum lifetime, so that it exits even if its controller is gone."""
BOOT_ID_PATH = Path("/proc/sys/kernel/random/boot_id")


def find_busy_ray_processes(ignore_pattern: str) -> dict[str, str]:
    titles_by_pid = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208 - this loop runs 20 times a second
        with suppress(OSError), open(f"/proc/{pid}/cmdline", "rb", buffering=0) as file:  # noqa: PTH123 - as above
            title = file.read(1000).decode(errors="replace")
            if title.startswith("ray::") and not re.match(ignore_pattern, title[len("ray::") :]):
                titles_by_pid[pid] = title[len("ray::") :].partition("\0")[0].strip()
    return titles_by_pid


def write_event(event: str, **details: object) -> None:
    """Write an event to standard output, and sync it to disk so that it survives a power cut.

    If the disk is full, the event is dropped.
    """
    record = {
        "monotonic": time.monotonic(),
        "wall": time.time(),
        "boot": BOOT_ID_PATH.read_text().strip(),
        "event": event,
    }
    with suppress(OSError):
        os.write(1, f"\n{json.dumps({**record, **details})}\n".encode())
        os.fsync(1)


def main(ignore_pattern: str) -> None:
    preexisting_processes = find_busy_ray_processes(ignore_pattern)
    write_event("begun")
    previous_titles: dict[str, str] = {}
    deadline = time.monotonic() + MAX_SCRIPT_RUNTIME_SECONDS
    while not Path("enough").exists() and time.monotonic() < deadline:
        titles = {
            pid: title
            for pid, title in find_busy_ray_processes(ignore_pattern).items()
            if pid not in preexisting_processes
        }
        if bool(titles) != bool(previous_titles):
            write_event("busy" if titles else "idle")
        if titles != previous_titles:
            write_event("titles", titles=titles)
        previous_titles = titles
        time.sleep(SAMPLE_INTERVAL_SECONDS)


if __name__ == "__main__":
    main(sys.argv[1])
