"""Print an event whenever this node starts or stops running Ray tasks and actors, or its training reports.

Usage: activity.py IGNORE_PATTERN [RAY_DIRECTORY [rebooted]]

Ray processes whose titles match IGNORE_PATTERN are ignored. Processes that are already busy at startup are ignored too,
because they belong to another application, unless the node has rebooted. The script exits when a file named ``enough``
appears.
"""

from __future__ import annotations

import importlib
import json
import os
import re
import sys
import time
from contextlib import suppress
from functools import cache
from pathlib import Path

SAMPLE_INTERVAL_SECONDS = 0.05 * float(os.environ.get("SAGE_SLOWDOWN", "1"))
TRAINING_INTERVAL_SECONDS = 5 * SAMPLE_INTERVAL_SECONDS
MAX_SCRIPT_RUNTIME_SECONDS = 6 * 3600
"""The sampler's maximum lifetime, so that it exits even if its controller is gone."""
BOOT_ID_PATH = Path("/proc/sys/kernel/random/boot_id")
OWN_RAY_DIRECTORY = os.environ.get("_SAGE_OWN_RAY", "")
"""The temp dir of the lab's Ray, if others may run Ray on this machine too."""


@cache
def is_own_worker(pid: str) -> bool:
    """Return whether a worker process writes its log into the lab's Ray directory. Raises OSError if it is gone."""
    prefix = f"{os.path.realpath(OWN_RAY_DIRECTORY)}/session_"
    return not OWN_RAY_DIRECTORY or any(
        os.path.realpath(descriptor).startswith(prefix) for descriptor in Path(f"/proc/{pid}/fd").iterdir()
    )


def find_busy_ray_processes(ignore_pattern: str) -> dict[str, str]:
    titles_by_pid = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208 - this loop runs 20 times a second
        with suppress(OSError), open(f"/proc/{pid}/cmdline", "rb", buffering=0) as file:  # noqa: PTH123 - as above
            title = file.read(1000).decode(errors="replace")
            if title.startswith("ray::") and not re.match(ignore_pattern, title[len("ray::") :]) and is_own_worker(pid):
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


def main(ignore_pattern: str, ray_directory: str = "", rebooted: str = "") -> None:
    preexisting_processes = {} if rebooted else find_busy_ray_processes(ignore_pattern)
    training_logs = importlib.import_module("training_logs").TrainingLogs(  # on a node, it lies beside this script
        Path(ray_directory, "session_latest"), is_after_reboot=bool(rebooted)
    )

    def record_training() -> None:
        if records := training_logs.read_new_records(previous_titles):
            write_event("training", records=records)

    write_event("begun")
    if rebooted:
        write_event("idle")
        write_event("titles", titles={})
    next_training_time = 0.0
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
        if time.monotonic() >= next_training_time:
            record_training()
            next_training_time = time.monotonic() + TRAINING_INTERVAL_SECONDS
        previous_titles = titles
        time.sleep(SAMPLE_INTERVAL_SECONDS)
    record_training()


if __name__ == "__main__":
    main(*sys.argv[1:])
