"""Runs a command on a node, and sends its input only after the command prompts for it.

This keeps login scripts from consuming the input. More input can be sent later.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Generic, TypeVar

from sage_cli.waiting import Deadline
from sage_cluster.errors import CommandTimeoutError
from sage_cluster.nodes.answers import find_answer, new_nonce, parse_answer
from sage_cluster.nodes.program import PROMPT, build_command_line
from sage_cluster.nodes.spec import RayNode
from sage_cluster.on_node.private_input import encode_request
from sage_cluster.ssh.connection import FIRST_OUTPUT_TIMEOUT_SECONDS
from sage_cluster.ssh.pool import SshPool

ResponseT = TypeVar("ResponseT")


class InteractiveRemoteCall(Generic[ResponseT]):
    """A remote command that has started and has been sent its request, followed by the lines in ``stdin``.

    ``use_terminal`` saves the attempt without a terminal, if a login script is known to read the input.

    The node kills the command if it exceeds ``timeout``. Call `close` when done.
    """

    def __init__(
        self,
        pool: SshPool,
        node: RayNode,
        node_function: Callable[[Any], ResponseT],
        spec: Mapping[str, object],
        timeout: float,
        stdin: str = "",
        *,
        use_terminal: bool = False,
    ) -> None:
        self._node_function = node_function
        self._node = node
        self._nonce = new_nonce()
        argv = build_command_line(node.spec["pythons"], node_function, spec, self._nonce, PROMPT)
        argv_with_timeout = [
            "timeout",
            "--foreground",
            "--kill-after=2",
            f"{timeout + FIRST_OUTPUT_TIMEOUT_SECONDS:g}",
            *argv,
        ]
        if use_terminal:
            pool.get_connection(node.target).needs_terminal = True
        self._stream = pool.start_stream(node.target, argv_with_timeout, PROMPT)
        self.send(encode_request(spec) + stdin)

    def send(self, lines: str) -> None:
        """Send input to the command. Raises ConnectionLostError."""
        self._stream.send(lines)

    def wait_for_response(self, timeout: float, on_output: Callable[[str], None] | None = None) -> ResponseT:
        """Wait for the command's reply and return it. ``on_output`` receives the lines before the reply.

        Raises CommandTimeoutError, ConnectionLostError or NodeError.
        """
        deadline = Deadline(timeout)
        while not deadline.has_expired():
            for line in self._stream.read_lines(deadline.remaining_seconds()):
                if (answer := find_answer(line, self._nonce)) is not None:
                    return parse_answer(self._node_function, answer, self._node.name)
                if on_output:
                    on_output(f"{line}\n")
        raise CommandTimeoutError(
            f"'{self._node_function.__name__}' did not end within {timeout:g} s",
            where=self._node.name,
            fix="check the node's load and network, or allow more time (cluster.start_timeout)",
        )

    def close(self) -> None:
        self._stream.close()
