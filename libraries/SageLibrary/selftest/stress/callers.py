"""Run cluster operations concurrently, from threads that share one manager and from `sage-cluster` processes."""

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
from sage_cluster.operations.operations import OperationRunner
from SageLibrary.selftest.stress.model import Action, ClusterModel, Operation
from SageLibrary.selftest.stress.performer import run_cluster_operation

CLI_TIMEOUT_SECONDS = 900.0
MAX_JOURNAL_EVENTS_TO_READ = 500
JOURNAL_NAME_AND_ARGV_BY_ACTION = {
    Action.START_ALL: ("start cluster", ("start",)),
    Action.START: ("start workers", ("worker", "start")),
    Action.STOP: ("stop workers", ("worker", "stop")),
    Action.RESTART: ("restart workers", ("worker", "restart")),
    Action.ADD: ("add worker {}", ("scale", "add")),
}
"""Maps each action to its name in the journal and its command-line arguments. The actions succeed in any order."""


@dataclass(frozen=True)
class ConcurrentCallResult:
    """The result of one operation run by a thread or a process. ``output`` holds the error text if it failed."""

    caller_kind: str
    pid: int
    operation: Operation
    success: bool
    output: str

    @property
    def pid_and_operation_name(self) -> tuple[int, str]:
        return self.pid, JOURNAL_NAME_AND_ARGV_BY_ACTION[self.operation.action][0].format(self.operation.worker)

    @property
    def outcome_text(self) -> str:
        return "succeeded" if self.success else next(iter(self.output.splitlines()), "failed without output")


@dataclass(frozen=True)
class ConcurrentRound:
    """A set of operations to run concurrently, each in its own thread or process.

    Each operation waits up to ``lock_wait_seconds`` seconds for the cluster lock.
    """

    thread_operations: tuple[Operation, ...]
    process_operations: tuple[Operation, ...]
    lock_wait_seconds: float

    @classmethod
    def choose_random(
        cls, caller_count: int, model: ClusterModel, rng: random.Random, lock_wait_seconds: float
    ) -> ConcurrentRound:
        """Create a round of ``caller_count`` random operations, split between threads and processes.

        Each thread gets a different action. The threads share one PID, so only the action distinguishes their entries
        in the cluster's journal.
        """
        thread_actions = rng.sample(
            list(JOURNAL_NAME_AND_ARGV_BY_ACTION), k=min((caller_count + 1) // 2, len(JOURNAL_NAME_AND_ARGV_BY_ACTION))
        )
        thread_operations = tuple(_make_random_operation(action, model, rng) for action in thread_actions)
        process_actions = rng.choices(list(JOURNAL_NAME_AND_ARGV_BY_ACTION), k=caller_count - len(thread_operations))
        return cls(
            thread_operations,
            tuple(_make_random_operation(action, model, rng) for action in process_actions),
            lock_wait_seconds,
        )

    def apply_results_to_model(
        self, model: ClusterModel, results: Sequence[ConcurrentCallResult], operation_runner: OperationRunner
    ) -> list[str]:
        """Apply the successful operations to the cluster model, in the order in which they finished.

        The order is read from the cluster's operation journal. Return a message for each unexpected failure and for
        each operation that is missing from the journal.
        """
        problems = [
            failure_message for result in results if (failure_message := self._describe_failure(result, results))
        ]
        successful_operations = {
            result.pid_and_operation_name: result.operation for result in results if result.success
        }
        for event in operation_runner.journal.last(MAX_JOURNAL_EVENTS_TO_READ):
            if event["event"] == "end" and (
                operation := successful_operations.pop((event["pid"], event["operation"]), None)
            ):
                model.apply(operation, time.monotonic())
        return problems + [
            f"the journal has no end of {operation}, which succeeded" for operation in successful_operations.values()
        ]

    def _describe_failure(self, result: ConcurrentCallResult, results: Sequence[ConcurrentCallResult]) -> str:
        """Return a message if an operation failed unexpectedly, or else an empty string.

        A "busy" error is expected if ``lock_wait_seconds`` is 0 and the error names another operation in ``results`` as
        the holder of the cluster lock.
        """
        expected_busy_messages = (
            f"busy with '{name}' by process {pid} on "
            for pid, name in (
                other_result.pid_and_operation_name for other_result in results if other_result is not result
            )
        )
        if result.success or (
            not self.lock_wait_seconds and any(message in result.output for message in expected_busy_messages)
        ):
            return ""
        unknown_lock_holder_note = (
            "named none of the others: " if not self.lock_wait_seconds and "busy with '" in result.output else ""
        )
        return f"{result.caller_kind}, {result.operation}: {unknown_lock_holder_note}{result.output}"


def run_concurrent_round(
    cluster: ClusterManager, config_path: Path, concurrent_round: ConcurrentRound
) -> list[ConcurrentCallResult]:
    """Run all operations of ``concurrent_round`` in parallel, and return their results.

    The results from threads come before the results from processes.
    """
    with ThreadPoolExecutor(
        max_workers=len(concurrent_round.thread_operations) + len(concurrent_round.process_operations)
    ) as pool:
        process_results = pool.map(
            lambda operation: _run_operation_via_cli(config_path, operation, concurrent_round.lock_wait_seconds),
            concurrent_round.process_operations,
        )
        return [
            *pool.map(
                lambda operation: _run_operation_via_api(cluster, operation, concurrent_round.lock_wait_seconds),
                concurrent_round.thread_operations,
            ),
            *process_results,
        ]


def _run_operation_via_api(
    cluster: ClusterManager, operation: Operation, lock_wait_seconds: float
) -> ConcurrentCallResult:
    outcome = run_cluster_operation(cluster, operation, lock_wait_seconds)
    return ConcurrentCallResult("thread", os.getpid(), operation, outcome.success, outcome.error)


def _run_operation_via_cli(config_path: Path, operation: Operation, lock_wait_seconds: float) -> ConcurrentCallResult:
    argv = [*JOURNAL_NAME_AND_ARGV_BY_ACTION[operation.action][1], *filter(None, (operation.worker,))]
    process = subprocess.Popen(
        [
            sys.executable,
            "-m",
            "sage_cluster.cli",
            "--config",
            str(config_path),
            "--json",
            f"--wait={lock_wait_seconds}",
            *argv,
        ],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        stdout, stderr = process.communicate(timeout=CLI_TIMEOUT_SECONDS)
    except subprocess.TimeoutExpired:
        process.kill()
        stdout, stderr = process.communicate()
        stderr = f"it did not end within {CLI_TIMEOUT_SECONDS:g} s: {stderr}"
    return ConcurrentCallResult("process", process.pid, operation, process.returncode == 0, stderr.strip() or stdout)


def _make_random_operation(action: Action, model: ClusterModel, rng: random.Random) -> Operation:
    if action is Action.START_ALL:
        return Operation(action)
    return Operation(action, rng.choice(model.potential_workers if action is Action.ADD else model.configured_workers))
