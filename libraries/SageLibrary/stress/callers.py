"""Several callers at the same moment: threads that share one manager, and processes of the command line."""

from __future__ import annotations

import os
import random
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from sage_cluster import ClusterManager
from sage_cluster.operations.operations import Operations
from SageLibrary.managers.choice import last_events
from SageLibrary.stress.model import Action, ClusterModel, Operation
from SageLibrary.stress.performer import perform

END_SECONDS = 900.0
EVENTS = 500
CALLS = {
    Action.START_ALL: ("start cluster", ("start",)),
    Action.START: ("start workers", ("worker", "start")),
    Action.STOP: ("stop workers", ("worker", "stop")),
    Action.RESTART: ("restart workers", ("worker", "restart")),
    Action.ADD: ("add worker {}", ("scale", "add")),
}
"""The operations of callers, by their names in the journal and on the command line: all succeed in any order."""


@dataclass(frozen=True)
class End:
    """How a caller ended: its name, process, operation, whether it succeeded, and its output if it failed."""

    caller: str
    pid: int
    operation: Operation
    success: bool
    output: str

    @property
    def key(self) -> tuple[int, str]:
        return self.pid, CALLS[self.operation.action][0].format(self.operation.worker)

    @property
    def ended(self) -> str:
        return "succeeded" if self.success else next(iter(self.output.splitlines()), "failed without output")


@dataclass(frozen=True)
class Round:
    """The operations of all callers: the threads, then the processes. ``wait`` in seconds, for the lock."""

    threads: tuple[Operation, ...]
    processes: tuple[Operation, ...]
    wait: float

    @classmethod
    def of(cls, callers: int, model: ClusterModel, chance: random.Random, wait: float) -> Round:
        """Draw it. The threads have operations of different kinds, as the journal tells them apart by these."""
        kinds = chance.sample(list(CALLS), k=min((callers + 1) // 2, len(CALLS)))
        threads = tuple(_drawn(kind, model, chance) for kind in kinds)
        others = chance.choices(list(CALLS), k=callers - len(threads))
        return cls(threads, tuple(_drawn(kind, model, chance) for kind in others), wait)

    def settle(self, model: ClusterModel, ends: Sequence[End], operations: Operations) -> list[str]:
        """Take what was done into the model, in the order of the journal. Returns a line for each wrong end."""
        wrong = [line for end in ends if (line := self._wrong(end, ends))]
        done = {end.key: end.operation for end in ends if end.success}
        for event in last_events(operations, EVENTS):
            if event["event"] == "end" and (operation := done.pop((event["pid"], event["operation"]), None)):
                model.apply(operation, time.monotonic())
        return wrong + [f"the journal has no end of {operation}, which succeeded" for operation in done.values()]

    def _wrong(self, end: End, ends: Sequence[End]) -> str:
        """Empty when it succeeded, or when callers do not wait and it was refused with the name of another one."""
        busy = (f"busy with '{name}' by process {pid} on " for pid, name in (one.key for one in ends if one is not end))
        if end.success or (not self.wait and any(message in end.output for message in busy)):
            return ""
        why = "named none of the others: " if not self.wait and "busy with '" in end.output else ""
        return f"{end.caller}, {end.operation}: {why}{end.output}"


def run_round(cluster: ClusterManager, config_path: Path, this: Round) -> list[End]:
    """Let all callers begin, and return how they ended: the threads, then the processes."""
    with ThreadPoolExecutor(max_workers=len(this.threads) + len(this.processes)) as pool:
        processes = pool.map(lambda operation: _by_process(config_path, operation, this.wait), this.processes)
        return [*pool.map(lambda operation: _by_thread(cluster, operation, this.wait), this.threads), *processes]


def _by_thread(cluster: ClusterManager, operation: Operation, wait: float) -> End:
    outcome = perform(cluster, operation, wait)
    return End("thread", os.getpid(), operation, outcome.success, outcome.error)


def _by_process(config_path: Path, operation: Operation, wait: float) -> End:
    argv = [*CALLS[operation.action][1], *filter(None, (operation.worker,))]
    process = subprocess.Popen(
        [sys.executable, "-m", "sage_cluster.cli", "--config", str(config_path), "--json", f"--wait={wait}", *argv],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        answer, errors = process.communicate(timeout=END_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        answer, errors = process.communicate()
        errors = f"it did not end within {END_SECONDS:g} s: {errors}"
    return End("process", process.pid, operation, process.returncode == 0, errors.strip() or answer)


def _drawn(action: Action, model: ClusterModel, chance: random.Random) -> Operation:
    if action is Action.START_ALL:
        return Operation(action)
    return Operation(action, chance.choice(model.pool if action is Action.ADD else model.configured))
