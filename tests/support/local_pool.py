"""What `SshPool` is to the calls of a node's functions, with processes of this machine or with given output."""

import json
import socket
import subprocess
import tempfile

from sage_cli.node_call import loader
from sage_cli.node_call.kept import KeptPrograms
from sage_cluster.errors import ConnectionLostError
from sage_cluster.nodes.program import ANSWER_PREFIX, PROMPT
from sage_cluster.ssh.connection import CommandResult
from sage_lab.machine.socket_stream import SocketStream


class ProcessStream(SocketStream):
    def __init__(self, call):
        self._call, self._errors = call, tempfile.TemporaryFile("w+")  # noqa: SIM115 - closed with the stream
        own_end, other_end = socket.socketpair()
        with other_end:
            self.process = subprocess.Popen(call["argv"], stdin=other_end, stdout=other_end, stderr=self._errors)
        super().__init__(own_end)

    def send(self, text):
        self._call["stdin"] += text
        try:
            super().send(text)
        except OSError as error:
            raise ConnectionLostError(str(error), where="here") from error

    def read_lines(self, timeout):
        try:
            return super().read_lines(timeout)
        except OSError as error:
            raise ConnectionLostError(str(error), where="here") from error

    def end_input(self):
        self._sender.shutdown(socket.SHUT_WR)

    def get_result(self, stdout):
        status = self.process.wait(10)
        self._errors.seek(0)
        return CommandResult(status, stdout, self._errors.read(), 0.0)

    def close(self):
        super().close()
        self._errors.close()
        self.process.wait(10)


class CannedStream:
    """A command that takes its request, prints the given output with its own nonce, and ends."""

    first_line = ""

    def __init__(self, call, returncode, stdout, stderr):
        self._call, self._returncode, self._stderr = call, returncode, stderr
        self._batches = [[PROMPT], stdout.replace(ANSWER_PREFIX, call["argv"][-1]).split("\n")]

    def send(self, text):
        self._call["stdin"] += text

    def read_lines(self, _):
        if not self._batches:
            raise ConnectionLostError("the command ended", where="here")
        return self._batches.pop(0)

    def get_result(self, stdout):
        return CommandResult(self._returncode, stdout, self._stderr, 0.0)

    def close(self):
        self._batches = []


class LocalPool:
    """Runs what would go over SSH as a process of this machine; or answers with what it is given."""

    peer_address, needs_terminal = "10.9.8.7", False

    def __init__(self, stdout=None, returncode=0, stderr=""):
        self.canned = None if stdout is None else (returncode, stdout, stderr)
        self.calls, self.programs = [], KeptPrograms()

    def get_connection(self, _):
        return self

    def open_stream(self, _target, argv, _timeout):
        self.calls.append(call := {"argv": list(argv), "stdin": ""})
        return CannedStream(call, *self.canned) if self.canned else ProcessStream(call)

    start_stream = open_stream

    def run(self, _, argv, *, timeout, **__):
        done = subprocess.run(argv, capture_output=True, text=True, timeout=timeout, check=False)
        return CommandResult(done.returncode, done.stdout, done.stderr, 0.1)


def get_request(call):
    """Return the first request for a function of the managers in a command's input."""
    messages = (json.loads(part.partition(" ")[2].splitlines()[0]) for part in call["stdin"].split(loader.HEADER)[1:])
    return next(message for message in messages if len(message["call"]) > 1)
