"""Runs a node's side of a deployment session in a thread, in place of an SSH stream."""

import json
import threading
from contextlib import nullcontext
from queue import SimpleQueue

from sage_cluster.deployment import session
from sage_cluster.errors import ConnectionLostError
from sage_cluster.nodes.program import ANSWER_PREFIX
from sage_cluster.on_node import main
from sage_cluster.on_node.deploy import channel
from sage_cluster.on_node.deploy.store import DeployError

TURN_TIMEOUT_SECONDS = 60


class SimulatedStream(threading.Thread):
    """The node runs only during an upload, inside the context ``request()``, until it needs more input or ends."""

    first_line = ""

    def __init__(self, function, spec, nonce, request):
        super().__init__(daemon=True)
        self._function, self._spec, self._nonce, self._request = function, spec, nonce, request
        self._uploads, self._turns = SimpleQueue(), SimpleQueue()
        self._input, self._lines, self._has_ended = b"", [], False
        self.start()

    def run(self):
        error = None
        try:
            self._input = self._uploads.get()
            answer = main.handle_request(self._function, self._spec)
            self._lines.append(f"{ANSWER_PREFIX}{self._nonce}{json.dumps(answer)}")
        except Exception as crash:  # noqa: BLE001 - raised in the controller's thread
            error = crash
        self._has_ended = True
        self._turns.put(error)

    def send(self, _request):
        """Drop the request, which came with the replaced command line."""

    def upload(self, data, *_):
        if not self._has_ended:
            with self._request():
                self._uploads.put(data)
                if error := self._turns.get(timeout=TURN_TIMEOUT_SECONDS):
                    raise error

    def read_lines(self, _):
        lines, self._lines = self._lines, []
        if not lines:
            assert self._has_ended, "the controller and the node wait for each other"
            raise ConnectionLostError("the command ended", where=self._spec["name"])
        return lines

    def close(self):
        self.upload(None)

    def read_on_node(self, max_bytes):
        if self._input == b"":
            self._turns.put(None)
            self._input = self._uploads.get()
        if self._input is None:
            raise DeployError("the controller disconnected")
        data, self._input = self._input[:max_bytes], self._input[max_bytes:]
        return data

    def send_from_node(self, message):
        self._lines.append(f"{self._spec['message_frame']}{json.dumps(message)}")


REPLACEMENTS = (
    (session, "build_command_line", lambda _, function, spec, nonce: (function, spec, nonce)),
    (session, "encode_request", lambda *_: ""),
    (channel, "_read_stdin", lambda max_bytes, _: threading.current_thread().read_on_node(max_bytes)),
    (channel.Channel, "send", lambda _, message: threading.current_thread().send_from_node(message)),
    (channel.Channel, "send_heartbeats_in_background", nullcontext),
)
