"""Runs on a node, and serves many requests over one input and output. Each runs in a fork, also beside others.

A request is first only accepted. It begins with its first input, so one whose acceptance did not arrive has not run.
Each line of output names its request.
"""

from __future__ import annotations

import json
import os
import select
import signal
import sys
import time
from contextlib import suppress

from sage_cli.node_call.loader import answer, import_functions, read_request

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, NoReturn

MESSAGE_MARK = "#"
ACCEPTED, OUTPUT, ENDED = "accepted", "output", "ended"
KILL_AFTER_SECONDS = 2.0
MAX_ERROR_BYTES = 4000
_STDIN, _STDOUT = 0, 1
_MAX_DESCRIPTOR = 1024


class _Fork:
    """The process of one request. It has pipes of its own, and behaves like a command that ssh has started."""

    def __init__(self, request: Any) -> None:  # noqa: ANN401 - JSON
        (stdin, self.stdin), (stdout, stdout_writer), (stderr, stderr_writer) = os.pipe(), os.pipe(), os.pipe()
        self.pid = os.fork()
        if not self.pid:
            _run_request(request, [stdin, stdout_writer, stderr_writer])
        for descriptor in (stdin, stdout_writer, stderr_writer):
            os.close(descriptor)
        self.stdout, self.stderr = stdout, stderr
        self.unsent = {stdout: b"", stderr: b""}
        self.open_outputs = {stdout, stderr}
        self.deadline, self.is_late = time.monotonic() + request["timeout"], False

    def give_input(self, text: str, *, is_last: bool) -> None:
        if self.stdin >= 0:
            with suppress(BrokenPipeError), open(self.stdin, "wb", closefd=False) as pipe:
                pipe.write(text.encode())
            if is_last:
                os.close(self.stdin)
                self.stdin = -1

    def read(self, descriptor: int) -> list[bytes]:
        """Read from an output, and return the new whole lines of standard output."""
        if not (chunk := os.read(descriptor, 65536)):
            self.close_output(descriptor)
        self.unsent[descriptor] += chunk
        self.unsent[self.stderr] = self.unsent[self.stderr][-MAX_ERROR_BYTES:]
        *lines, self.unsent[self.stdout] = self.unsent[self.stdout].split(b"\n")
        return lines

    def close_output(self, descriptor: int) -> None:
        self.open_outputs.remove(descriptor)
        os.close(descriptor)

    def close(self) -> None:
        self.give_input("", is_last=True)
        for descriptor in list(self.open_outputs):
            self.close_output(descriptor)

    def end_if_late(self) -> None:
        if time.monotonic() >= self.deadline:
            with suppress(ProcessLookupError):
                os.killpg(self.pid, signal.SIGKILL if self.is_late else signal.SIGTERM)
            self.deadline, self.is_late = time.monotonic() + KILL_AFTER_SECONDS, True


def _run_request(request: Any, standard_files: list[int]) -> NoReturn:  # noqa: ANN401
    status = 1
    try:
        os.setsid()
        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for number, descriptor in enumerate(standard_files):
            os.dup2(descriptor, number)
        os.closerange(len(standard_files), _MAX_DESCRIPTOR)
        answer(request)
        status = 0
    except BaseException:  # noqa: BLE001 - a fork must never return into the server
        import traceback

        traceback.print_exc()
        sys.stderr.flush()
    finally:
        os._exit(status)


class _Server:
    def __init__(self, idle_seconds: float) -> None:
        self._accepted: dict[int, Any] = {}
        self._forks: dict[int, _Fork] = {}
        self._idle_seconds = idle_seconds
        self._has_input = self._is_connected = True
        self._wakeups, wakeup_writer = os.pipe2(os.O_NONBLOCK)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.set_wakeup_fd(wakeup_writer)

    def run(self) -> None:
        """Serve until the input has ended or has been idle, and all forks have ended."""
        while self._forks or self._has_input:
            ready = self._poll()
            if not ready and not self._forks:
                return
            for number, fork in self._forks.items():
                for descriptor in fork.open_outputs & ready:
                    self._send(number, OUTPUT, *fork.read(descriptor))
                fork.end_if_late()
            if self._wakeups in ready:
                os.read(self._wakeups, 4096)
                self._reap()
            if _STDOUT in ready:  # which is how a fork learns that its controller has gone
                self._has_input = self._is_connected = False
                for fork in self._forks.values():
                    fork.close()
            elif _STDIN in ready:
                self._take(read_request())

    def _poll(self) -> set[int]:
        poller = select.poll()
        outputs = [descriptor for fork in self._forks.values() for descriptor in fork.open_outputs]
        for descriptor in (self._wakeups, *outputs, *([_STDIN] if self._has_input else [])):
            poller.register(descriptor, select.POLLIN)
        if self._is_connected:
            poller.register(_STDOUT, 0)
        idle_seconds = max([self._idle_seconds, *(request["timeout"] for request in self._accepted.values())])
        seconds = min((fork.deadline - time.monotonic() for fork in self._forks.values()), default=idle_seconds)
        return {descriptor for descriptor, _ in poller.poll(1000 * max(0.0, seconds))}

    def _take(self, message: Any) -> None:  # noqa: ANN401
        if message is None:
            self._has_input = False
            for fork in self._forks.values():
                fork.give_input("", is_last=True)
        elif "call" in message:
            self._accepted[message["number"]], self._idle_seconds = message, message["idle"]
            self._send(message["number"], ACCEPTED, b"")
            with suppress(Exception):  # for all later forks; this one reports the error
                import_functions(message)
        else:
            number = message["number"]
            if number in self._accepted:
                try:
                    self._forks[number] = _Fork(self._accepted.pop(number))
                except OSError as error:
                    self._send_end(number, 1, f"cannot fork: {error.strerror}", is_late=False)
            if number in self._forks:
                self._forks[number].give_input(message["input"], is_last=message["is_last"])

    def _reap(self) -> None:
        for number, fork in list(self._forks.items()):
            pid, status = os.waitpid(fork.pid, os.WNOHANG)
            if pid:
                del self._forks[number]
                # All that it wrote is in the pipes. A daemon may keep them open, so their end is not awaited.
                for descriptor in select.select(fork.open_outputs, [], [], 0)[0]:
                    self._send(number, OUTPUT, *fork.read(descriptor))
                fork.close()
                errors = fork.unsent[fork.stderr].decode(errors="replace")
                self._send_end(number, os.waitstatus_to_exitcode(status), errors, is_late=fork.is_late)

    def _send_end(self, number: int, status: int, errors: str, *, is_late: bool) -> None:
        self._send(number, ENDED, json.dumps([status, errors, is_late]).encode())

    def _send(self, number: int, kind: str, *texts: bytes) -> None:
        start = f"{sys.argv[2]}{MESSAGE_MARK}{number} {kind} ".encode()
        with suppress(OSError), open(_STDOUT, "wb", closefd=False) as output:  # the poll reports a lost connection
            output.writelines(start + text + b"\n" for text in texts)


def serve(settings: Any) -> NoReturn:  # noqa: ANN401
    """Take the process name in ``settings``, serve requests, and exit."""
    with suppress(OSError), open("/proc/self/comm", "w") as name:
        name.write(settings["name"])
    _Server(settings["idle"]).run()
    os._exit(0)
