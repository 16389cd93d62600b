"""What must not grow, of the controller's processes and of all nodes together: measured, and judged.

It is judged by the slope over many samples, as two points prove nothing among noise.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import combinations
from statistics import median

import psutil

from sage_cluster.nodes.spec import KEPT_LOGS
from sage_lab import Lab
from sage_results.recording.verdict import InconclusiveError

WARM_UP = 0.25
"""The share of the samples that are not judged: caches and pools fill at first."""
FEWEST = 6
"""The least number of samples for a meaningful slope."""
MIB = 1024.0**2

Samples = Sequence[tuple[float, Mapping[str, float]]]
"""The second on a monotonic clock, and what was measured then, by name."""


@dataclass(frozen=True)
class Allowance:
    """How much something may rise over a whole run: a number, or a share of its first value, whichever is more."""

    least: float
    share: float = 0.0

    def of(self, first: float) -> float:
        return max(self.least, self.share * first)


CONTROLLER = {
    "threads": Allowance(2.0),
    "file descriptors": Allowance(2.0),
    "connections": Allowance(2.0),
    "memory, MiB": Allowance(8.0, 0.1),
}
NODES = {
    "processes on the nodes": Allowance(2.0, 0.05),
    "files on the nodes": Allowance(5.0, 0.05),
    "past sessions with logs beyond those that are kept": Allowance(0.0),
}
"""The logs of a node's newest past sessions are kept: until there are this many, their number may rise."""
LOOK_SECONDS = 30.0
LOOK = """
ls -d /proc/[0-9]* | wc -l
find /tmp $(mountpoint -q /tmp/ray && echo /tmp/ray) /var/tmp /dev/shm /run /home /var/lib \\
    -xdev -type f -not -path '*/logs/*' 2>/dev/null | wc -l
"""
"""A full machine has a disk of its own for Ray's files, which ``-xdev`` leaves out."""
LOOK_AT_LOGS = "find {log_dir} -mindepth 2 -maxdepth 2 -name 'session_*' 2>/dev/null | wc -l"
"""Run as the cluster's user, in whose home directory ``~`` may lie."""


def allowances(processes: Iterable[str]) -> dict[str, Allowance]:
    """What may rise how much, for the controller's processes of these names."""
    return {f"{what} of the {name}": most for name in processes for what, most in CONTROLLER.items()} | NODES


def sample(lab: Lab, processes: Mapping[str, psutil.Process], log_dir: str) -> dict[str, float]:
    """One value for each allowance. ``processes`` by their names, ``log_dir`` is where nodes keep the logs of the past.

    Raises LabError; AssertionError when a process is gone.
    """
    found: dict[str, float] = {}
    for name, process in processes.items():
        try:
            values = _of_process(process)
        except psutil.NoSuchProcess as error:
            raise AssertionError(f"the {name}, process {process.pid}, was gone, should run on") from error
        found |= {f"{what} of the {name}": float(value) for what, value in zip(CONTROLLER, values, strict=True)}
    names = [node.name for node in lab.nodes]
    with ThreadPoolExecutor(max_workers=len(names)) as threads:
        looks = list(threads.map(lambda name: _look(lab, name, log_dir), names))
    return found | dict(zip(NODES, map(sum, zip(*looks, strict=True)), strict=True))


def _of_process(process: psutil.Process) -> tuple[float, ...]:
    with process.oneshot():
        connections, memory = len(process.net_connections()), process.memory_info().rss / MIB
        return process.num_threads(), process.num_fds(), connections, memory


def _look(lab: Lab, node: str, log_dir: str) -> list[float]:
    done = lab.run(node, ["sh", "-c", LOOK], timeout=LOOK_SECONDS)
    quoted = shlex.quote(log_dir).replace("'~/", "~/'", 1)  # the shell knows where a home directory is
    past = lab.run(node, ["sh", "-c", LOOK_AT_LOGS.format(log_dir=quoted)], user="sage", timeout=LOOK_SECONDS)
    return [*map(float, done.stdout.split()), max(0.0, float(past.stdout) - KEPT_LOGS)]


@dataclass(frozen=True)
class Growth:
    """How one thing went, without the warm-up. ``rise`` is slope times duration, ``allowed`` the most it may be."""

    name: str
    first: float
    last: float
    least: float
    most: float
    rise: float
    allowed: float

    @property
    def grew(self) -> bool:
        """Whether it rose by more than noise explains."""
        return self.rise > self.allowed


def judge(samples: Samples, allowances: Mapping[str, Allowance]) -> list[Growth]:
    """The growth of each thing that has an allowance, in that order. Raises InconclusiveError, KeyError."""
    judged = samples[int(len(samples) * WARM_UP) :]
    if len(judged) < FEWEST:
        raise InconclusiveError(
            f"the samples after the warm-up were {len(judged)}, should be {FEWEST} or more: soak longer"
        )
    found = []
    for name, allowance in allowances.items():
        points = [(at, values[name]) for at, values in judged]
        values = [value for _, value in points]
        rise = slope(points) * (points[-1][0] - points[0][0])
        allowed = allowance.of(values[0])
        found.append(Growth(name, values[0], values[-1], min(values), max(values), rise, allowed))
    return found


def slope(points: Sequence[tuple[float, float]]) -> float:
    """The median of the slopes between all pairs of points (Theil and Sen): a few odd values do not move it."""
    return median((y - b) / (x - a) for (a, b), (x, y) in combinations(points, 2) if x > a)
