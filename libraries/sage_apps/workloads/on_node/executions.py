"""Log each execution of a request on the node where it runs.

Tasks and actors write the log themselves, so an execution is recorded even if its answer never reaches the driver.
"""

from __future__ import annotations

import contextlib
import json
import os
import socket
import threading
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

LOG_DIRECTORIES = ("/var/tmp", "/dev/shm")
"""The log directories, in order of preference. The disk survives a power cut; memory is used if the disk is full."""
SYNC_WRITE_FLAGS = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC | os.O_DSYNC
"""The flags for synchronous writes. A node with its own kernel would lose unflushed data in a power cut."""
BOOT_ID_PATH = Path("/proc/sys/kernel/random/boot_id")
HEARTBEAT_INTERVAL_SECONDS = 0.1


def write(run: str, event: str, **details: object) -> None:
    """Append an event to this node's execution log for the given run.

    If writing to disk fails, the event goes to /dev/shm. Raises OSError if that fails too.
    """
    # The monotonic clock restarts at each boot, so the wall-clock time is recorded too.
    clock_fields = {
        "monotonic": time.monotonic(),
        "wall": time.time(),
        "boot": BOOT_ID_PATH.read_text(encoding="utf-8").strip(),
    }
    record = {**clock_fields, "event": event, "node": socket.gethostname(), **details}
    line = json.dumps(record).encode() + b"\n"
    for directory in LOG_DIRECTORIES:
        try:
            descriptor = os.open(f"{directory}/sage-work-{run}", SYNC_WRITE_FLAGS, 0o644)
            try:
                if os.write(descriptor, line) == len(line):
                    return
            finally:
                os.close(descriptor)
        except OSError:
            if directory == LOG_DIRECTORIES[-1]:
                raise
    raise OSError(f"only part of an event was written to {LOG_DIRECTORIES[-1]}/sage-work-{run}; free some space there")


@contextlib.contextmanager
def log_execution(run: str, request: str, cpus: float = 0.0) -> Iterator[None]:
    """Log when a request starts and stops running on this node. ``cpus`` is the number of CPUs that it reserves."""
    execution_id = uuid.uuid4().hex
    write(run, "execution began", request=request, execution=execution_id, cpus=cpus)
    yield
    write(run, "execution ended", request=request, execution=execution_id)


COUNTER_ACTOR_OPTIONS = {"num_cpus": 0, "memory": 1_000_000, "max_restarts": -1}
"""The Ray options for a `Counter` actor.

They request some memory, because Ray may place an actor that requests no resources on any node.
"""


class Counter:
    """An actor that counts the calls that it receives.

    The count starts from zero after a restart, so each answer includes an ID of the actor's current process.
    """

    def __init__(self, run: str, key: str) -> None:
        self._run_id = run
        self._incarnation_id = start_heartbeat_thread(run, key)
        self._count = 0

    def add(self, request: str) -> dict[str, str | int]:
        with log_execution(self._run_id, request):
            self._count += 1
            return {"incarnation": self._incarnation_id, "count": self._count}


def start_heartbeat_thread(run: str, key: str) -> str:
    """Start a thread that logs an actor's heartbeats until this process exits. ``key`` names the actor.

    Return a unique ID for this process.
    """
    incarnation_id = uuid.uuid4().hex

    def log_heartbeats() -> None:
        while True:
            write(run, "alive", key=key, incarnation=incarnation_id)
            time.sleep(HEARTBEAT_INTERVAL_SECONDS)

    threading.Thread(target=log_heartbeats, name="heartbeat", daemon=True).start()
    return incarnation_id
