"""Extracts replies from the output of nodes, and validates them against the protocol's types.

The output is untrusted. Login scripts may add text to it, and a broken or hostile node may send anything.
"""

from __future__ import annotations

import secrets
import threading
from collections.abc import Callable, Iterator
from functools import cache
from typing import Any, TypeVar, cast

from pydantic import TypeAdapter, ValidationError

from sage_cli.node_call import loader
from sage_cluster.errors import NodeError, OtherClusterError, RayStartError
from sage_cluster.nodes.program import ANSWER_PREFIX
from sage_cluster.on_node import protocol
from sage_cluster.on_node.session.second_cluster import SecondClusterError
from sage_cluster.on_node.starting.start import RayStartFailedError
from sage_cluster.ssh.connection import SshStream
from sage_cluster.ssh.text import escape_control_characters

MAX_EXCERPT_LENGTH = 200
SpecT = TypeVar("SpecT")
ResponseT = TypeVar("ResponseT")


class NoPythonError(NodeError):
    """The node is reachable over SSH, but has none of the configured Python interpreters."""


class RemoteStdinConsumedError(NodeError):
    """A remote command did not run, because a shell login script consumed its standard input."""


def new_nonce() -> str:
    """Generate a random marker that identifies one command's answer among the node's other output."""
    return secrets.token_hex(8)


def find_answer(output: str, nonce: str) -> str | None:
    """Return the JSON reply tagged with ``nonce`` in a command's output, or None if there is no such reply."""
    _, matched_marker, remainder = output.partition(f"{ANSWER_PREFIX}{nonce}")
    return remainder.partition("\n")[0] if matched_marker else None


def make_message_reader(on_message: Callable[[str], None], marker: str) -> Callable[[str], None]:
    """Return a callback that extracts messages from chunks of command output.

    A message is the rest of a line after ``marker``. Each message is passed to ``on_message``.
    """
    partial_line = ""

    def handle_chunk(chunk: str) -> None:
        nonlocal partial_line
        *lines, partial_line = (partial_line[-MAX_EXCERPT_LENGTH:] + chunk).split("\n")
        for line in lines:
            if marker in line:
                on_message(line.partition(marker)[2].strip())

    return handle_chunk


def parse_answer(node_function: Callable[[SpecT], ResponseT], answer_json: str, node_name: str) -> ResponseT:
    """Parse a node's JSON reply, and validate it against the return type of the function that the node ran.

    Raises RayStartError if `ray start` failed on the node. Raises NodeError if the node reports another problem, or if
    the JSON does not match the function's return type.
    """
    return_type = getattr(protocol, node_function.__annotations__["return"])
    answer = parse_answer_as_type(protocol.ErrorResponse | return_type, answer_json, node_name)
    if "kind" in answer:
        timed_out = answer.get("timed_out", False)
        if answer["kind"] == RayStartFailedError.__name__:
            fix_advice = (
                answer.get("advice") or f"see 'sage-cluster logs {node_name}', correct the cause, then start again"
            )
            raise RayStartError(answer["problem"], where=node_name, fix=fix_advice, timed_out=timed_out)
        if answer["kind"] == SecondClusterError.__name__:
            raise OtherClusterError(answer["problem"], where=node_name, fix=answer.get("advice", ""))
        if answer["kind"] == loader.INPUT_LOST:
            raise RemoteStdinConsumedError(
                answer["problem"], where=node_name, fix="restrict that to interactive shells"
            )
        if answer["kind"] == loader.PYTHON_TOO_OLD:
            raise NodeError(
                f"the Python here is {answer['problem']}, and {'.'.join(map(str, loader.MIN_PYTHON))} or later is "
                "required",
                where=node_name,
                fix="let python_path, ray_command or conda_env name the environment that has Ray, through a "
                "wrapper script if that needs module load",
            )
        raise NodeError(answer["problem"], where=node_name, timed_out=timed_out)
    return cast(ResponseT, answer)


def parse_answer_as_type(answer_type: Any, answer_json: str, node_name: str) -> Any:  # noqa: ANN401 - a TypedDict, or a union of them
    """Parse a node's JSON reply, and escape the control characters in its strings.

    Raises NodeError if the reply does not match ``answer_type``.
    """
    try:
        answer = _get_type_adapter(answer_type).validate_json(answer_json, strict=True)
    except ValidationError as error:
        last_error = error.errors(include_url=False, include_input=False, include_context=False)[-1]
        field_path = ".".join(map(str, last_error["loc"]))
        raise NodeError(
            f"the node's answer is invalid: {field_path or 'JSON'}: {last_error['msg']}; it begins: "
            f"{make_excerpt(answer_json)}",
            where=node_name,
            fix="check which program python_path runs there, then try again",
        ) from error
    # Fast path: most answers contain no control character, literal or escaped.
    return (
        answer
        if answer_json.isprintable() and "\\" not in answer_json
        else _escape_control_characters_recursively(answer)
    )


def _escape_control_characters_recursively(value: Any) -> Any:  # noqa: ANN401 - whatever is in an answer
    if isinstance(value, str):
        return escape_control_characters(value)
    if isinstance(value, dict):
        return {
            _escape_control_characters_recursively(key): _escape_control_characters_recursively(item)
            for key, item in value.items()
        }
    return type(value)(map(_escape_control_characters_recursively, value)) if isinstance(value, list | tuple) else value


def make_excerpt(text: str) -> str:
    """Return the beginning of a node's output, with control characters escaped."""
    return ascii(text[:MAX_EXCERPT_LENGTH])


@cache
def _get_type_adapter(answer_type: Any) -> TypeAdapter[Any]:  # noqa: ANN401
    return TypeAdapter(answer_type)


class WatchStream:
    """A stream of messages from a node's monitoring process (`on_node/watching/watch.py`). Close it after use."""

    def __init__(self, stream: SshStream, nonce: str, node_name: str) -> None:
        self._stream = stream
        self._nonce = nonce
        self._node_name = node_name
        self._last_message: tuple[str | None, Any] = None, None

    def send(self, lines: str) -> None:
        """Send complete lines to the node's monitoring process. Raises ConnectionLostError."""
        self._stream.send(lines)

    def add_listener(self, listener: Callable[[], float]) -> threading.Thread:
        """Register a callback for new data, and return the thread that will call it. See `SshStream.add_listener`."""
        return self._stream.add_listener(listener)

    def messages(self) -> Iterator[protocol.WatchMessage]:
        """Yield the messages received so far, skipping any output of login scripts.

        Raises ConnectionLostError if the stream has ended, or NodeError if a message is invalid.
        """
        while self._stream.is_readable():
            for line in self._stream.read_lines(0):
                text = find_answer(line, self._nonce)
                if text is None:
                    continue
                if text != self._last_message[0]:  # most heartbeats are identical to the previous one
                    self._last_message = text, parse_answer_as_type(protocol.WatchMessage, text, self._node_name)
                yield self._last_message[1]

    def close(self) -> None:
        """Stop the node's monitoring process, but leave the SSH connection open."""
        self._stream.close()
