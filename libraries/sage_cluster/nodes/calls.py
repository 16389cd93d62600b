"""Runs a function of `sage_cluster.on_node` on a node, in the program that the operation has there or in a new one.

A request begins only when its first input arrives, which is sent once the program is known to be alive. From then on
the request may have run, and it is never repeated.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Mapping
from contextlib import ExitStack, closing, suppress
from typing import Any, Generic, TypeVar, cast

from sage_cli.node_call.program import Program
from sage_cluster.errors import CommandTimeoutError, ConnectionLostError, NodeError
from sage_cluster.nodes.answers import (
    NoPythonError,
    RemoteStdinConsumedError,
    find_answer,
    make_excerpt,
    new_nonce,
    parse_answer,
)
from sage_cluster.nodes.container import build_function_prefix, make_container_error
from sage_cluster.nodes.program import ANSWER_PREFIX, NO_PYTHON_MESSAGE, ON_NODE, PROMPT, build_command_line
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.cluster_record.record import exchange
from sage_cluster.on_node.main import handle_request
from sage_cluster.on_node.place import get_place
from sage_cluster.on_node.starting.start_advice import get_system_limit_advice
from sage_cluster.ssh.connection import (
    COMMAND_TIMEOUT_GRACE_SECONDS,
    FIRST_OUTPUT_TIMEOUT_SECONDS,
    TIMEOUT_EXIT_STATUSES,
    CommandResult,
    SshStream,
)
from sage_cluster.ssh.pool import SshPool
from sage_cluster.ssh.proof import advise_on_missing_answer, quote_output
from sage_cluster.ssh.text import escape_control_characters

ResponseT = TypeVar("ResponseT")
log = logging.getLogger(__name__)
PROCESS_NAME = "sage-program"
OPERATION_IDLE_SECONDS = 120.0
"""How long an operation's program waits for the next request. This ends it if the controller has vanished."""
QUERY_IDLE_FRACTION = 1 / 5
"""How long a program waits for another query, as a fraction of `cluster.answer_timeout`."""
PATIENCE_FRACTION = 1 / 8
"""How long to wait for a sign of life that usually takes a moment, as a fraction of `cluster.answer_timeout`."""
_GLANCE_SECONDS = 0.001


def call_node(
    pool: SshPool,
    node: RayNode,
    node_function: Callable[[Any], ResponseT],
    spec: Mapping[str, object],
    timeout: float,
    stdin: str = "",
    on_output: Callable[[str], None] | None = None,
    may_be_repeated: Callable[[ResponseT], object] = lambda _: False,
) -> ResponseT:
    """Run a function on a node, and return its result. Raises SshError or NodeError.

    If ``may_be_repeated`` holds for the result, the program waits a little for the next query.
    """

    def attempt() -> ResponseT:
        with closing(NodeCall(pool, node, node_function, spec, timeout, stdin)) as call:
            response = call.wait_for_response(timeout, on_output)
            call.keeps_program = bool(may_be_repeated(response))
            return response

    try:
        return attempt()
    except RemoteStdinConsumedError:  # the loader got no request, so nothing has run
        pool.get_connection(node.target).needs_terminal = True
        return attempt()


class NodeCall(Generic[ResponseT]):
    """A function that has begun on a node. The node ends it after ``timeout``. Call `close` when done.

    The function reads ``stdin``. If that is None, it waits for `try_send`.
    """

    def __init__(
        self,
        pool: SshPool,
        node: RayNode,
        node_function: Callable[[Any], ResponseT],
        spec: Mapping[str, object],
        timeout: float,
        stdin: str | None,
    ) -> None:
        self.keeps_program = False
        """Whether the program stays after `close` although no operation holds it."""
        self._pool, self._node, self._function, self._spec, self._timeout = pool, node, node_function, spec, timeout
        self._patience = min(timeout, PATIENCE_FRACTION * node.spec["answer_timeout"])
        self._began_at, self._awaits_input = time.monotonic(), stdin is None
        prefix = build_function_prefix(spec, node_function)
        # Whether a function runs in the container depends on the container's state when its program begins.
        self._is_shared = not prefix or get_place(node_function) == "host"
        self._key = (node.target, *prefix, *node.spec["pythons"])
        log.debug("%s: %s", node.name, node_function.__name__)
        self._cleanup = ExitStack()
        try:
            if self._is_accepted_by_kept_program():
                self._program.give_input(self._number, stdin or "", is_last=stdin is not None)
            else:
                self._begin_in_new_program(stdin)
        except BaseException:
            self._abandon()
            raise

    def try_send(self, lines: str) -> bool:
        """Send the function's whole input. Return False if the function has ended without it."""
        self._awaits_input, self._began_at = False, time.monotonic()
        with suppress(ConnectionLostError):
            if self._program.await_end(self._number, _GLANCE_SECONDS).status is None:
                self._program.give_input(self._number, lines, is_last=True)
                return True
        return False

    def wait_for_response(self, timeout: float, on_output: Callable[[str], None] | None = None) -> ResponseT:
        """Wait until ``timeout`` after the input was sent, and return the result. Raises SshError or NodeError.

        ``on_output`` receives the lines that the function prints.
        """
        result = self._await_result(timeout, (lambda line: on_output(f"{line}\n")) if on_output else None)
        answer = find_answer(result.stdout, self._program.prefix.removeprefix(ANSWER_PREFIX))
        # The cluster record contains secrets, so it is not logged.
        shown = "the record" if self._function is exchange else make_excerpt(answer or "nothing")
        seconds = time.monotonic() - self._began_at
        log.debug("%s: %s answered after %.2f s: %s", self._node.name, self._function.__name__, seconds, shown)
        if answer is None:
            raise self._explain_missing_answer(result)
        return parse_answer(self._function, answer, self._node.name)

    def close(self) -> None:
        if self._awaits_input:
            self.try_send("")
        if not (self.keeps_program or self._pool.programs.is_holding):
            self._retire()
        self._cleanup.close()

    def _is_accepted_by_kept_program(self) -> bool:
        if not (program := self._pool.programs.get(self._key)) or not self._reserve(program):
            return False
        with suppress(ConnectionLostError):
            self._request(self._spec)
            if program.await_acceptance(self._number, self._patience):
                return True
        self._abandon()
        return False

    def _begin_in_new_program(self, stdin: str | None) -> None:
        stream = self._start_program()
        with suppress(ConnectionLostError):  # the wait for the result explains why the program has ended
            has_prompted = self._program.await_prompt(self._patience)
            self._request({**self._spec, "is_first_request": True})
            self._program.give_input(self._number, stdin or "", is_last=stdin is not None)
            if has_prompted and self._is_shared:
                self._pool.programs.offer(self._key, self._program)
                return
            if not has_prompted:  # the login is slow, or one of its scripts waits for the end of the input
                stream.end_input()
        self._retire()

    def _reserve(self, program: Program) -> bool:
        if (number := program.reserve()) is None:
            return False
        self._program, self._number = program, number
        self._cleanup.callback(program.forget, number)
        return True

    def _start_program(self) -> SshStream:
        target, nonce = self._node.target, new_nonce()
        argv = build_command_line(self._node.spec["pythons"], self._function, self._spec, nonce)
        needs_prompt = self._awaits_input or self._pool.get_connection(target).needs_terminal
        if not self._is_shared:  # the engine can hang before the program keeps the time
            seconds = self._timeout + (FIRST_OUTPUT_TIMEOUT_SECONDS if needs_prompt else 0)
            argv = ["timeout", *(["--foreground"] if needs_prompt else []), "--kill-after=2", f"{seconds:g}", *argv]
        if needs_prompt:
            stream = self._pool.start_stream(target, argv, PROMPT)
        else:
            stream = self._pool.open_stream(target, argv, self._timeout)
        self._reserve(Program(stream, ON_NODE, PROMPT, f"{ANSWER_PREFIX}{nonce}", PROCESS_NAME))
        return stream

    def _request(self, spec: Mapping[str, object]) -> None:
        query_idle_seconds = QUERY_IDLE_FRACTION * self._node.spec["answer_timeout"]
        idle_seconds = OPERATION_IDLE_SECONDS if self._pool.programs.is_holding else query_idle_seconds
        self._program.request(self._number, [handle_request, self._function], spec, self._timeout, idle_seconds)

    def _abandon(self) -> None:
        if hasattr(self, "_program"):
            self._retire()
        self._cleanup.close()

    def _retire(self) -> None:
        self._pool.programs.retire(self._key, self._program)

    def _await_result(self, timeout: float, on_line: Callable[[str], None] | None) -> CommandResult:
        seconds = self._began_at + timeout + COMMAND_TIMEOUT_GRACE_SECONDS - time.monotonic()
        try:
            output = self._program.await_end(self._number, seconds, on_line)
        except ConnectionLostError:
            self._retire()
            lines = self._program.own_output.lines
            if not (result := cast(SshStream, self._program.stream).get_result("\n".join([*lines, ""]))):
                raise
            if result.returncode in TIMEOUT_EXIT_STATUSES and time.monotonic() - self._began_at >= timeout:
                raise self._make_timeout_error(timeout, result.stderr) from None
            return result
        if output.status is None:
            self._retire()
        if output.status is None or output.is_late:
            raise self._make_timeout_error(timeout, output.errors)
        return CommandResult(max(-1, output.status), "\n".join([*output.lines, ""]), output.errors, 0.0)

    def _make_timeout_error(self, timeout: float, errors: str) -> CommandTimeoutError:
        last_line = escape_control_characters(errors.strip().rpartition("\n")[2][-200:])
        return CommandTimeoutError(
            f"the step '{self._function.__name__}' did not end within {timeout:g} s; "
            f"last output: {f'{last_line!r}' if last_line else 'none'}",
            where=str(self._node.target),
            fix="check the node's load and network, or allow more time (cluster.answer_timeout, cluster.start_timeout)",
        )

    def _explain_missing_answer(self, result: CommandResult) -> NodeError:
        node = self._node
        if node.runs_in_container:
            return make_container_error(node.name, node.spec["container"], result.stderr)
        if NO_PYTHON_MESSAGE in result.stderr:
            return NoPythonError(
                escape_control_characters(result.stderr.strip()[-2000:]),
                where=node.name,
                fix="'sage-cluster start' installs one if cluster.python_version and cluster.ray_version are set; "
                "for the node's own, set python_path or ray_command, to a wrapper script if it needs 'module load'",
            )
        output = quote_output(result)
        if advice := get_system_limit_advice(output):
            return NodeError(
                f"the node has run out of a resource: {output}", where=node.name, fix=f"{advice}; then try again"
            )
        return NodeError(
            f"'{self._function.__name__}' ended with status {result.returncode} and no answer: {output}",
            where=node.name,
            fix=advise_on_missing_answer(result, node.target),
        )
