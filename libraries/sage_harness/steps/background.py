"""Runs `sage-cluster` operations in background processes."""

from __future__ import annotations

import shlex
import subprocess
import sys
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path

from robot.api import logger

from sage_cluster import OperationResult
from sage_harness.context import Context
from sage_harness.managers.choice import require_own_managers
from sage_harness.redaction import redact
from sage_harness.steps.commands import parse_operation_result
from sage_harness.steps.operations import store_result
from sage_harness.waiting import scale_seconds
from sage_results.recording.verdict import DeadlineError, InconclusiveError
from sage_results.report.log import render_links

ENDLESS_COMMAND = "supervise"


@dataclass
class BackgroundOperation:
    """A `sage-cluster` command that runs in a background process, as if started from another terminal.

    Its standard output and standard error are written to separate files.
    """

    command: str
    process: subprocess.Popen[bytes]
    result_path: Path
    progress_path: Path
    is_awaited: bool = False
    is_ended_by_test: bool = False
    is_ended_by_teardown: bool = False
    expected_texts: list[str] = field(default_factory=list)
    """The texts that steps have found in the output."""

    def find_unread_failure(self) -> OperationResult | None:
        """Return the result if the command has failed by itself, and no step has awaited it or quoted its result.

        Raises InconclusiveError if the command has outlasted the test's steps, and none of them has read its output.
        """
        is_unfinished = self.is_ended_by_teardown or self.process.poll() is None
        if is_unfinished and not self.expected_texts and ENDLESS_COMMAND not in shlex.split(self.command):
            raise InconclusiveError(
                f"'{self.command}' still ran in the background when the test ended, so its result is unknown; "
                "add 'Background Operation Should End' or 'Interrupt The Background Operation'"
            )
        if self.is_awaited or self.is_ended_by_test or not self.process.poll():
            return None
        answer = self.result_path.read_text(encoding="utf-8", errors="replace") or self.read_progress_output()
        if any(text in answer for text in self.expected_texts):
            return None
        return OperationResult(self.command, error=f"it ended with status {self.process.returncode}: {answer.strip()}")

    def mask_output(self) -> None:
        """Hide the secrets in both files, which are part of the results."""
        for path in (self.result_path, self.progress_path):
            text = path.read_text(encoding="utf-8", errors="replace")
            if (masked := redact(text)) != text:
                path.write_text(masked, encoding="utf-8")

    def read_progress_output(self) -> str:
        return self.progress_path.read_text(encoding="utf-8", errors="replace")

    def read_result(self) -> OperationResult:
        """Return the operation's result. If the operation was rejected, the result contains only an error message."""
        result_json = self.result_path.read_text(encoding="utf-8")
        return parse_operation_result(
            result_json, self.command, self.read_progress_output() or f"it ended with status {self.process.poll()}"
        )

    def wait(self, timeout: timedelta) -> int:
        """Wait for the process and return its exit status. Raises AssertionError on timeout."""
        timeout_seconds = scale_seconds(timeout)
        try:
            return self.process.wait(timeout_seconds)
        except subprocess.TimeoutExpired:
            raise DeadlineError(
                f"'{self.command}' was still running, should end within {timeout_seconds:g} s; "
                f"its output:\n{self.read_progress_output()}"
            ) from None


class BackgroundOperations:
    """Starts `sage-cluster` commands in the background, and keeps track of them."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._operations: list[BackgroundOperation] = []

    def start(self, *args: str) -> None:
        """Start ``sage-cluster`` in the background with the given arguments and the lab's configuration file."""
        require_own_managers("command line")
        directory = self._context.get_results_directory() / "operations"
        directory.mkdir(parents=True, exist_ok=True)
        file_stem = f"{len(list(directory.glob('*.json'))) + 1:03d}-{args[0]}"
        result_path, progress_path = directory / f"{file_stem}.json", directory / f"{file_stem}.txt"
        config_path = str(self._context.lab.config_path)
        argv = [sys.executable, "-m", "sage_cluster.cli", "--config", config_path, "--json", *args]
        with result_path.open("wb") as stdout_file, progress_path.open("wb") as stderr_file:
            process = subprocess.Popen(
                argv, stdin=subprocess.DEVNULL, stdout=stdout_file, stderr=stderr_file, start_new_session=True
            )
        self._context.last_result = None  # later checks must not see an earlier operation's result
        self._operations.append(BackgroundOperation(shlex.join(args), process, result_path, progress_path))
        self._context.background_failures.append(self._operations[-1].find_unread_failure)
        self._context.cleanups.add(self._operations[-1].mask_output)
        linked_files = {"result": f"operations/{result_path.name}", "progress": f"operations/{progress_path.name}"}
        logger.info(render_links(f"process {process.pid}", linked_files), html=True)

    def get_last_operation(self) -> BackgroundOperation:
        """Return the most recently started operation. Raises AssertionError if there is none."""
        if not self._operations:
            raise AssertionError("no operation is running in the background; call 'Start Background Operation' first")
        return self._operations[-1]

    def read_progress_output(self) -> str:
        """Return the progress messages of the most recently started operation."""
        return self.get_last_operation().read_progress_output()

    def await_last_result(self, timeout: timedelta) -> OperationResult:
        """Wait for the last operation not yet awaited, and store its result. Raises AssertionError on timeout."""
        waiting = [operation for operation in self._operations if not operation.is_awaited]
        operation = waiting[-1] if waiting else self.get_last_operation()
        operation.wait(timeout)
        operation.is_awaited = True
        logger.info(operation.read_progress_output())
        return store_result(self._context, operation.read_result())

    def kill_all(self, *, is_teardown: bool = False) -> None:
        """Kill all operations that are still running."""
        for operation in self._operations:
            if operation.process.poll() is None:
                operation.is_ended_by_test, operation.is_ended_by_teardown = True, is_teardown
                operation.process.kill()
                operation.process.wait()
                logger.warn(
                    f"'{operation.command}' still ran and was killed; its output:\n{operation.read_progress_output()}"
                )
        self._operations.clear()
