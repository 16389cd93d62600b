"""Keywords for operations that run beside the suite, and are let end or killed half-way."""

from __future__ import annotations

import json
import os
import shlex
import signal
import subprocess
import sys
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path

from robot.api import logger
from robot.api.deco import keyword

from sage_cluster import NodeResult, OperationResult
from sage_cluster.state.paths import StatePaths
from sage_results.recording.verdict import InconclusiveError
from sage_results.report.log import links
from SageLibrary.context import Context
from SageLibrary.keywords.component import Component
from SageLibrary.waiting import stretched, wait_until

MINUTE = timedelta(minutes=1)
INTERRUPTED = 128 + signal.SIGINT


@dataclass(frozen=True)
class Background:
    """An operation in a process of its own, as an operator's at another terminal; what it writes goes to two files."""

    words: str
    process: subprocess.Popen[bytes]
    answer: Path
    progress: Path

    def messages(self) -> str:
        return self.progress.read_text(encoding="utf-8", errors="replace")

    def result(self) -> OperationResult:
        """What became of it; an operation that was refused has no more than an error."""
        answer = self.answer.read_text(encoding="utf-8")
        return result_of(answer, self.words, self.messages() or f"it ended with status {self.process.poll()}")


def result_of(answer: str, words: str, error: str) -> OperationResult:
    """The result that `sage-cluster --json` printed; one that was refused has no more than its ``error``.

    A command that was killed has printed nothing.
    """
    try:
        result = json.loads(answer)
    except ValueError:
        return OperationResult(words, error=error)
    if "nodes" not in result:
        return OperationResult(words, error=result["error"])
    nodes = tuple(NodeResult(**node) for node in result["nodes"])
    return OperationResult(result["operation"], nodes, result["elapsed"], result["error"], result["dry_run"])


class BackgroundKeywords(Component):
    """Operations in the background.

    What was begun must be let end or killed; `End Every Operation` does it in any case.
    """

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._begun: list[Background] = []

    @keyword
    def begin_operation(self, *words: str) -> None:
        """Begin ``sage-cluster`` with these words on the lab's configuration, and do not wait for its end.

        | Begin Operation | start |
        | Begin Operation | scale | add | new-worker |
        """
        directory = self.context.results() / "operations"
        directory.mkdir(parents=True, exist_ok=True)
        name = f"{len(list(directory.glob('*.json'))) + 1:03d}-{words[0]}"
        answer, progress = directory / f"{name}.json", directory / f"{name}.txt"
        config = str(self.context.lab.config_path)
        argv = [sys.executable, "-m", "sage_cluster.cli", "--config", config, "--json", *words]
        with answer.open("wb") as out, progress.open("wb") as err:
            process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=out, stderr=err, start_new_session=True)
        self.context.last_result = None  # else an earlier operation would be judged in the place of this one
        self._begun.append(Background(shlex.join(words), process, answer, progress))
        files = {"result": f"operations/{answer.name}", "progress": f"operations/{progress.name}"}
        logger.info(links(f"process {process.pid}", files), html=True)

    @keyword
    def operation_should_say(self, text: str, within: timedelta = MINUTE) -> None:
        """The operation that was begun last says this within a time, as progress or as its answer.

        | Operation Should Say | worker-1: starting |
        """
        operation = self._last()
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
        operation = self._last()
        self._wait_for(operation, within)
        logger.info(operation.messages())
        return self.keep(operation.result())

    @keyword
    def kill_the_operation(self) -> None:
        """Kill -9 the operation that was begun last, midway, and add what such an end can leave beside its files."""
        operation = self._last()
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
        operation = self._last()
        if operation.process.poll() is not None:
            return
        operation.process.send_signal(signal.SIGINT)
        status = self._wait_for(operation, MINUTE)
        if status != INTERRUPTED:
            raise AssertionError(f"Ctrl-C ended '{operation.words}' with status {status}, should be {INTERRUPTED}")

    @keyword
    def end_every_operation(self) -> None:
        """Kill what was begun and still runs: for teardowns."""
        for operation in self._begun:
            if operation.process.poll() is None:
                operation.process.kill()
                operation.process.wait()
                logger.warn(f"'{operation.words}' still ran and was killed; its output:\n{operation.messages()}")
        self._begun.clear()

    def messages(self) -> str:
        """The messages so far of the operation that was begun last."""
        return self._last().messages()

    def _add_leftovers(self, pid: int) -> None:
        """What a killed operation may leave: half a line in the journal, and a pid that another process has by now."""
        state = StatePaths.beside(self.context.lab.config_path)
        with state.journal.open("a", encoding="utf-8") as journal:
            journal.write('{"time": ')
        lock = state.operation_lock
        lock.write_text(lock.read_text(encoding="utf-8").replace(f'"pid": {pid}', f'"pid": {os.getpid()}'))

    @staticmethod
    def _wait_for(operation: Background, within: timedelta) -> int:
        """Its exit status. AssertionError when it has not ended in time."""
        seconds = stretched(within).total_seconds()
        try:
            return operation.process.wait(seconds)
        except subprocess.TimeoutExpired:
            raise AssertionError(
                f"'{operation.words}' ran on, should end within {seconds:g} s; its output:\n{operation.messages()}"
            ) from None

    def _last(self) -> Background:
        if not self._begun:
            raise AssertionError("no operation runs beside the suite; say 'Begin Operation' first")
        return self._begun[-1]
