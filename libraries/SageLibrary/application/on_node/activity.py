"""Writes an event whenever this node starts or stops executing tasks and actors, until the file ``enough`` exists.

Usage: activity.py NOT_WORK, a pattern for the titles of Ray's processes that do not count. Nor do processes that
work already: they belong to another application.
"""

from __future__ import annotations

import json
import os
import re
import sys
import time
from contextlib import suppress
from pathlib import Path

SAMPLE_SECONDS = 0.05
MAX_SECONDS = 6 * 3600
"""The sampler's maximum lifetime, so that it exits even if its controller is gone."""
BOOT = Path("/proc/sys/kernel/random/boot_id")


def working_processes(not_work: str) -> dict[str, str]:
    found = {}
    for name in filter(str.isdigit, os.listdir("/proc")):  # noqa: PTH208 - it runs 20 times a second
        with suppress(OSError), open(f"/proc/{name}/cmdline", "rb", buffering=0) as file:  # noqa: PTH123 - as above
            title = file.read(1000).decode(errors="replace")
            if title.startswith("ray::") and not re.match(not_work, title[len("ray::") :]):
                found[name] = title[len("ray::") :].partition("\0")[0].strip()
    return found


def write(event: str, **details: object) -> None:
    """Write through to the disk, since a power cut may follow. On a full disk the event is lost."""
    record = {"monotonic": time.monotonic(), "wall": time.time(), "boot": BOOT.read_text().strip(), "event": event}
    with suppress(OSError):
        os.write(1, f"\n{json.dumps({**record, **details})}\n".encode())
        os.fsync(1)


def main(not_work: str) -> None:
    of_others = working_processes(not_work)
    write("begun")
    before: dict[str, str] = {}
    deadline = time.monotonic() + MAX_SECONDS
    while not Path("enough").exists() and time.monotonic() < deadline:
        titles = {pid: title for pid, title in working_processes(not_work).items() if pid not in of_others}
        if bool(titles) != bool(before):
            write("busy" if titles else "idle")
        if titles != before:
            write("titles", titles=titles)
        before = titles
        time.sleep(SAMPLE_SECONDS)


if __name__ == "__main__":
    main(sys.argv[1])
