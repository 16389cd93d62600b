"""Keywords that run operations in the background, and wait for, interrupt or kill them."""

from __future__ import annotations

import os
import signal
from datetime import timedelta

from robot import running
from robot.api import logger
from robot.api.deco import keyword

from sage_cluster import OperationResult
from sage_cluster.state.paths import StatePaths
from sage_harness.context import Context
from sage_harness.steps.background import BackgroundOperations
from sage_harness.waiting import wait_until
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.component import Component
from SageLibrary.tags import CHECK_TAG

DEFAULT_WAIT_TIMEOUT = timedelta(minutes=1)
SIGINT_EXIT_STATUS = 128 + signal.SIGINT


class BackgroundKeywords(Component):
    """Background operations.

    A test that starts a background operation needs `Kill Background Operations` or `Clean Up After The Test` in its
    teardown.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._operations = BackgroundOperations(context)

    @keyword
    def start_background_operation(self, *words: str) -> None:
        """Starts ``sage-cluster`` with these arguments in the background, one argument per cell.

        Check its result with `Background Operation Should End` and `The Operation Should Succeed`. A failure that no
        step reads fails the test. If the operation outlasts the test and no step reads its output, the test is
        inconclusive.

        | Start Background Operation | scale | add | new-worker |
        """
        self._operations.start(*words)

    @keyword(tags=[CHECK_TAG])
    def background_operation_should_print(self, text: str, within: timedelta = DEFAULT_WAIT_TIMEOUT) -> None:
        """Waits until the latest background operation prints ``text``.

        Fails after ``within``, or if the operation ends without printing the text.

        | Background Operation Should Print | worker-1: starting |
        """
        operation = self._operations.get_last_operation()
        ended_suffix = "(it ended)"

        def read_output() -> str:
            # Poll before reading the output, so that the operation's last message is not missed.
            suffix = "" if operation.process.poll() is None else ended_suffix
            result_text = operation.result_path.read_text(encoding="utf-8", errors="replace")
            return f"{operation.read_progress_output()}{result_text}".strip() + suffix

        last_output = wait_until(
            f"the output of '{operation.command}'",
            read_output,
            lambda current_output: text in current_output or current_output.endswith(ended_suffix),
            within,
            text,
        )
        if text not in last_output:
            raise AssertionError(f"the output of '{operation.command}' was '{last_output}', should be '{text}'")
        operation.expected_texts.append(text)

    @keyword(tags=[CHECK_TAG])
    def background_operation_should_end(self, within: timedelta = DEFAULT_WAIT_TIMEOUT) -> OperationResult:
        """Waits for the latest background operation to end. Fails if it still runs after ``within``.

        Check its result with `The Operation Should Succeed`. A further call waits for the operation before it.

        | Background Operation Should End | within=40 s |
        """
        return self._operations.await_last_result(within)

    @keyword
    def kill_the_background_operation(self) -> None:
        """Sends SIGKILL to the last operation started by `Start Background Operation`.

        To simulate a crash, the keyword also leaves a stale lock file and appends an incomplete line to the journal.
        Fails if no operation was started. The test is inconclusive if the operation had already ended.

        | Kill The Background Operation |
        """
        operation = self._operations.get_last_operation()
        exit_status = operation.process.poll()
        if exit_status is not None:
            raise InconclusiveError(f"'{operation.command}' had ended with status {exit_status} before it was killed")
        operation.is_ended_by_test = True
        operation.process.kill()
        operation.process.wait()
        self._simulate_crash_leftovers(operation.process.pid)
        logger.info(f"'{operation.command}' was killed; its output until then:\n{operation.read_progress_output()}")

    @keyword
    def interrupt_the_background_operation(self) -> None:
        """Sends Ctrl-C to the last operation started by `Start Background Operation`, unless it has already ended.

        Fails unless the interrupted operation exits with status 130 within a minute. Check its final output with
        `Background Operation Should Print`.

        | Interrupt The Background Operation |
        """
        operation = self._operations.get_last_operation()
        if operation.process.poll() is not None:
            return
        operation.is_ended_by_test = True
        operation.process.send_signal(signal.SIGINT)
        exit_status = operation.wait(DEFAULT_WAIT_TIMEOUT)
        if exit_status != SIGINT_EXIT_STATUS:
            raise AssertionError(
                f"Ctrl-C ended '{operation.command}' with status {exit_status}, should be {SIGINT_EXIT_STATUS}"
            )

    @keyword
    def kill_background_operations(self) -> None:
        """Kills all background operations that still run, and logs a warning. Meant for teardowns. Never fails.

        | Kill Background Operations |
        """
        robot = running.EXECUTION_CONTEXTS.current
        self._operations.kill_all(is_teardown=bool(robot and robot.in_test_teardown))

    def _simulate_crash_leftovers(self, pid: int) -> None:
        """Corrupt the cluster manager's state files to simulate a crash in the middle of an operation.

        The journal gets an incomplete last line. The lock file gets the PID of a live process, as if the PID had been
        reused.
        """
        state_paths = StatePaths.for_config(self.context.lab.config_path)
        with state_paths.journal.open("a", encoding="utf-8") as journal:
            journal.write('{"time": ')
        lock_file = state_paths.operation_lock
        lock_file.write_text(lock_file.read_text(encoding="utf-8").replace(f'"pid": {pid}', f'"pid": {os.getpid()}'))
