"""Long-lived commands that run on a node and answer repeated requests.

They save the cost of starting a program for each request.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from sage_cluster.errors import ConnectionLostError, StaleConnectionError

if TYPE_CHECKING:
    from sage_cluster.ssh.connection import SshStream

REPLY_TIMEOUT_SECONDS = 3.0
"""How long to wait for a reply. A reply never arrives if the node is frozen or a login script consumes the request."""


class PersistentCommands:
    """Manages the long-lived commands on one connection. Each has its own SSH session. This class is thread-safe."""

    def __init__(self, open_stream: Callable[[Sequence[str]], SshStream]) -> None:
        self._open_stream = open_stream
        self._streams: dict[tuple[str, ...], SshStream] = {}
        self._requested_commands: set[tuple[str, ...]] = set()
        self._is_disabled = False

    def query_command(self, argv: Sequence[str], marker: str, first_input: str) -> str | None:
        """Request a reply from a long-lived command, and return the output line that contains ``marker``.

        The command must print one reply after ``first_input``, and one for each further line. It is not started
        until the second call with the same arguments, because most requests are never repeated.

        Returns None on the first call, or if the command does not reply. The caller should then run an ordinary SSH
        command instead. Raises StaleConnectionError.
        """
        command = (*argv, first_input)
        if self._is_disabled or command not in self._requested_commands:
            self._requested_commands.add(command)
            return None
        stream = self._streams.pop(command, None)  # removed, so that no other thread can read the reply
        is_new_stream = stream is None
        reply: str | None = None
        try:
            if stream:
                stream.send("\n")
            else:
                stream = self._open_stream(argv)
                stream.send(first_input)
            reply = stream.read_lines(0)[0] if stream.wait_for_marker(marker, REPLY_TIMEOUT_SECONDS, "") else None
        except ConnectionLostError as error:
            if type(error) is StaleConnectionError:  # the caller must reconnect instead of waiting
                raise
            # Either the server allows no more sessions, or the command exited after being idle.
        if stream and reply and not self._is_disabled:
            self._streams[command] = stream  # if this replaces another stream, that one exits when idle
        elif stream:
            stream.close()
        self._is_disabled |= is_new_stream and reply is None
        return reply

    def stop_and_disable(self) -> bool:
        """Stop all long-lived commands to free their SSH sessions, and prevent new ones from starting.

        Return whether any command was stopped.
        """
        self._is_disabled = True
        streams, self._streams = self._streams, {}
        for stream in list(streams.values()):
            stream.close()
        return bool(streams)
