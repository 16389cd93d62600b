"""Runs a command on a node, and sends its input only after the command prompts for it.

This keeps login scripts from consuming the input. More input can be sent later.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Generic, TypeVar

from sage_cli.waiting import Deadline
from sage_cluster.errors import CommandTimeoutError
from sage_cluster.nodes.answers import find_answer, new_nonce, parse_answer
from sage_cluster.nodes.program import ANSWER_PREFIX, build_command_line
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node import private_input
from sage_cluster.ssh.connection import FIRST_OUTPUT_TIMEOUT_SECONDS
from sage_cluster.ssh.pool import SshPool

ResponseT = TypeVar("ResponseT")


class InteractiveRemoteCall(Generic[ResponseT]):
    """A remote command that has started and is waiting for its environment variables on standard input.

    The node kills the command if it exceeds ``timeout``. Call `close` when done.
    """

    def __init__(
        self,
        pool: SshPool,
        node: RayNode,
        node_function: Callable[[Any], ResponseT],
        spec: Mapping[str, object],
        timeout: float,
    ) -> None:
        self._node_function = node_function
        self._node = node
        self._nonce, prompt = new_nonce(), f"{ANSWER_PREFIX}{new_nonce()}"
        argv = build_command_line(
            node.spec["pythons"], node_function, {**spec, private_input.ENV_PROMPT_KEY: prompt}, self._nonce
        )
        argv_with_timeout = [
            "timeout",
            "--foreground",
            "--kill-after=2",
            f"{timeout + FIRST_OUTPUT_TIMEOUT_SECONDS:g}",
            *argv,
        ]
        self._stream = pool.start_stream(node.target, argv_with_timeout, prompt)

    def send(self, lines: str) -> None:
        """Send input to the command. Raises ConnectionLostError."""
        self._stream.send(lines)

    def wait_for_response(self, timeout: float) -> ResponseT:
        """Wait for the command's reply and return it. Raises CommandTimeoutError, ConnectionLostError or NodeError."""
        deadline = Deadline(timeout)
        while not deadline.has_expired():
            for line in self._stream.read_lines(deadline.remaining_seconds()):
                if (answer := find_answer(line, self._nonce)) is not None:
                    return parse_answer(self._node_function, answer, self._node.name)
        raise CommandTimeoutError(
            f"'{self._node_function.__name__}' did not end within {timeout:g} s",
            where=self._node.name,
            fix="check the node's load and network, or allow more time (cluster.start_timeout)",
        )

    def close(self) -> None:
        self._stream.close()
