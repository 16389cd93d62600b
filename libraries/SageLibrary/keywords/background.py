"""Keywords for operations that run beside the suite, and are let end or killed half-way."""

from __future__ import annotations

import os
import signal
from datetime import timedelta

from robot.api import logger
from robot.api.deco import keyword

from sage_cluster import OperationResult
from sage_cluster.state.paths import StatePaths
from sage_results.recording.verdict import InconclusiveError
from SageLibrary.context import Context
from SageLibrary.keywords.component import Component
from SageLibrary.steps.background import BackgroundOperations
from SageLibrary.waiting import wait_until

MINUTE = timedelta(minutes=1)
INTERRUPTED = 128 + signal.SIGINT


class BackgroundKeywords(Component):
    """Operations in the background.

    What was begun must be let end or killed; `End Every Operation` does it in any case.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._operations = BackgroundOperations(context)

    @keyword
    def begin_operation(self, *words: str) -> None:
        """Begin ``sage-cluster`` with these words on the lab's configuration, and do not wait for its end.

        | Begin Operation | start |
        | Begin Operation | scale | add | new-worker |
        """
        self._operations.begin(*words)

    @keyword
    def operation_should_say(self, text: str, within: timedelta = MINUTE) -> None:
        """The operation that was begun last says this within a time, as progress or as its answer.

        | Operation Should Say | worker-1: starting |
        """
        operation = self._operations.last()
        ended = "(it ended)"

        def output() -> str:
            end = "" if operation.process.poll() is None else ended  # polled first: its last message is read below
            answer = operation.answer.read_text(encoding="utf-8", errors="replace")
            return f"{operation.messages()}{answer}".strip() + end

        seen = wait_until(
            f"the output of '{operation.words}'", output, lambda now: text in now or now.endswith(ended), within, text
        )
        if text not in seen:
            raise AssertionError(f"the output of '{operation.words}' was '{seen}', should be '{text}'")

    @keyword
    def operation_should_end(self, within: timedelta = MINUTE) -> OperationResult:
        """The operation that was begun last ends by itself. `The Operation Should Succeed` and others judge it."""
        return self._operations.await_end(within)

    @keyword
    def kill_the_operation(self) -> None:
        """Kill -9 the operation that was begun last, midway, and add what such an end can leave beside its files."""
        operation = self._operations.last()
        ended = operation.process.poll()
        if ended is not None:
            raise InconclusiveError(f"'{operation.words}' had ended with status {ended} before it was killed")
        operation.process.kill()
        operation.process.wait()
        self._add_leftovers(operation.process.pid)
        logger.info(f"'{operation.words}' was killed; its output until then:\n{operation.messages()}")

    @keyword
    def interrupt_the_operation(self) -> None:
        """Type Ctrl-C at the operation that was begun last. `Operation Should Say` has its last words.

        Its exit status has to tell a script that it was interrupted. One that has ended already is left as it is.
        """
        operation = self._operations.last()
        if operation.process.poll() is not None:
            return
        operation.process.send_signal(signal.SIGINT)
        status = operation.wait(MINUTE)
        if status != INTERRUPTED:
            raise AssertionError(f"Ctrl-C ended '{operation.words}' with status {status}, should be {INTERRUPTED}")

    @keyword
    def end_every_operation(self) -> None:
        """Kill what was begun and still runs: for teardowns."""
        self._operations.kill_all()

    def _add_leftovers(self, pid: int) -> None:
        """What a killed operation may leave: half a line in the journal, and a pid that another process has by now."""
        state = StatePaths.beside(self.context.lab.config_path)
        with state.journal.open("a", encoding="utf-8") as journal:
            journal.write('{"time": ')
        lock = state.operation_lock
        lock.write_text(lock.read_text(encoding="utf-8").replace(f'"pid": {pid}', f'"pid": {os.getpid()}'))
