"""Exceptions that a node reports to the controller as expected failures."""

from __future__ import annotations


class CannotError(Exception):
    """The request cannot be fulfilled on this node; the message says why. Any other error is a bug."""

    advice = ""
    """The remedy, if the message does not include it."""

    def __init__(self, message: str, *, timed_out: bool = False) -> None:
        super().__init__(message)
        self._timed_out = timed_out

    @property
    def timed_out(self) -> bool:
        """Whether a time limit was missed, here or in the error that this one was raised from."""
        import socket
        import subprocess

        cause = self.__cause__
        timeouts = (TimeoutError, socket.timeout, subprocess.TimeoutExpired)  # the first two differ in Python 3.9
        return self._timed_out or (cause.timed_out if isinstance(cause, CannotError) else isinstance(cause, timeouts))


class StartError(CannotError):
    """Ray could not be started here; the message says why."""
