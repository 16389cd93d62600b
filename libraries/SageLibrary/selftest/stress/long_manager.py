"""Keeps one `ClusterManager` alive in a separate process. The process runs operations on request, one at a time."""

from __future__ import annotations

from multiprocessing import get_context
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Self, cast

from sage_cluster import ClusterManager, ConfigManager
from sage_results.recording.verdict import DeadlineError
from SageLibrary.selftest.stress.model import Operation
from SageLibrary.selftest.stress.performer import OperationOutcome, run_cluster_operation

LOCK_WAIT_SECONDS = 180.0
"""How long the manager waits for the cluster's lock, which the supervisor holds during repairs."""
RESPONSE_TIMEOUT_SECONDS = 600.0
EXIT_TIMEOUT_SECONDS = 15.0


class ClusterManagerSubprocess:
    """A subprocess that runs a `ClusterManager`. Leaving the ``with`` block ends the process."""

    def __init__(self, config_path: Path) -> None:
        spawn_context = get_context("spawn")
        self._connection, child_connection = spawn_context.Pipe()
        self._process = spawn_context.Process(
            target=_run_operations_from_pipe, args=(config_path, child_connection), daemon=True
        )
        self._process.start()
        child_connection.close()  # so that each side gets EOF when the other exits

    @property
    def pid(self) -> int:
        return self._process.pid or 0

    def run_operation(self, operation: Operation) -> OperationOutcome:
        """Run one operation in the manager process. Raises AssertionError if the process has died or times out."""
        try:
            self._connection.send(operation)
            if self._connection.poll(RESPONSE_TIMEOUT_SECONDS):
                return cast("OperationOutcome", self._connection.recv())
        except (EOFError, OSError):
            self._process.join()
        raise DeadlineError(
            f"the manager, exit status {self._process.exitcode}, did not answer to '{operation}', "
            f"should do so within {RESPONSE_TIMEOUT_SECONDS:g} s"
        )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()
        self._process.join(EXIT_TIMEOUT_SECONDS)
        self._process.kill()


def _run_operations_from_pipe(config_path: Path, connection: Connection[OperationOutcome, Operation]) -> None:
    manager = ClusterManager(ConfigManager(config_path), report=lambda *_: None)
    try:
        while True:
            connection.send(run_cluster_operation(manager, connection.recv(), LOCK_WAIT_SECONDS))
    except EOFError:
        manager.close()
