"""Controllers that are killed while they work on a lab, and what a lab leaves on this machine."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from sage_lab.machine import cgroups

SAGE_LAB = str(Path(sys.prefix) / "bin" / "sage-lab")


def traces(name: str) -> dict[str, list[str]]:
    """Everything on this machine that carries the lab's name."""
    home = Path(os.environ["SAGE_LAB_HOME"])
    processes = []
    for directory in Path("/proc").glob("[0-9]*"):
        try:
            state = (directory / "stat").read_text().rpartition(")")[2].split()[0]
            text = (directory / "cmdline").read_bytes() + (directory / "cgroup").read_bytes()
        except (FileNotFoundError, ProcessLookupError):
            continue
        # A zombie has ended and holds nothing; only process 1 can take it off the list, when it likes to.
        if name.encode() in text and state != "Z":
            processes.append(f"{directory.name} ({state}) {text.decode(errors='replace')}")
    table = Path("/proc/self/mountinfo").read_text().splitlines()
    return {
        "files": [str(path) for path in home.glob("*")] if home.exists() else [],
        "mounts": [line for line in table if name in line],
        "networks": [str(path) for path in Path("/run/netns").glob(f"{name}*")],
        "groups": [
            str(path) for tree in cgroups.list_hierarchies() for path in tree.glob(f"{cgroups.PARENT_CGROUP}/{name}*")
        ],
        "processes": processes,
    }


def assert_no_trace(name: str) -> None:
    assert not {kind: found for kind, found in traces(name).items() if found}


def start(*arguments: str) -> subprocess.Popen[bytes]:
    return subprocess.Popen([SAGE_LAB, *arguments], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def kill_when(process: subprocess.Popen[bytes], moment: Callable[[], bool]) -> None:
    """SIGKILL the process as soon as the moment has come, or after it has ended by itself."""
    until = time.monotonic() + 300  # in the guest of the slice `host`, a whole `up` can take half a minute
    try:
        while process.poll() is None and not moment():
            assert time.monotonic() < until, "the moment to kill never came"
            time.sleep(0.001)  # on a single CPU, a busy loop would take half of the process's time
    finally:
        process.kill()
        process.wait()
