"""Runs a command outside of a lab's network, on behalf of a process inside it.

Without root, nothing can leave a network namespace. So a server stays outside, and starts each command with its
caller's files, directory and environment. Only the same user can reach its socket, and the nodes cannot.

This file is also the client, and needs only the standard library: python relay.py SOCKET COMMAND...
"""

from __future__ import annotations

import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

POLL_SECONDS = 0.05
OWNER_POLL_SECONDS = 0.5
EXIT_CANNOT_RUN = 127


class Relay:
    """The server's socket. ``command`` is the prefix that runs a command through it while this process lives."""

    def __init__(self) -> None:
        self._listener = socket.socket(socket.AF_UNIX)
        with tempfile.TemporaryDirectory(dir="/tmp") as directory:  # TMPDIR may be too long for a socket's path
            self._listener.bind(f"{directory}/socket")
            # The descriptor keeps the socket reachable after its file is deleted, so nothing is ever left behind.
            descriptor = os.open(f"{directory}/socket", os.O_PATH)
        os.set_inheritable(descriptor, True)
        self._listener.listen()
        self._listener.settimeout(OWNER_POLL_SECONDS)
        self.command = [sys.executable, "-I", "-S", __file__, f"/proc/{os.getpid()}/fd/{descriptor}"]

    def serve_in_thread(self, call_on_host: Callable[[Callable[[], None]], None]) -> None:
        """Serve from the calling thread's network for the rest of this process."""
        threading.Thread(target=self._serve, args=(call_on_host, lambda: True), name="relay", daemon=True).start()

    def serve_in_child(self, call_on_host: Callable[[Callable[[], None]], None]) -> None:
        """Serve from the calling thread's network until this process ends, even if it becomes another program."""
        owner_pid = os.getpid()
        if os.fork():
            self._listener.close()
            return
        try:
            os.setsid()
            for descriptor in range(3):  # or a reader of the owner's output would wait for this process too
                os.dup2(os.open(os.devnull, os.O_RDWR), descriptor)
            self._serve(call_on_host, lambda: os.getppid() == owner_pid)
        finally:
            os._exit(0)

    def _serve(self, call_on_host: Callable[[Callable[[], None]], None], is_needed: Callable[[], bool]) -> None:
        while is_needed():
            with suppress(TimeoutError):
                run = partial(_run_requested_command, self._listener.accept()[0])
                threading.Thread(target=call_on_host, args=(run,), daemon=True).start()


def _run_requested_command(connection: socket.socket) -> None:
    with suppress(OSError, ValueError), connection, connection.makefile() as lines:  # the caller may have gone
        stdin, stdout, stderr = descriptors = socket.recv_fds(connection, 1, 3)[1]
        try:
            argv, environ, directory = json.loads(lines.readline())
            process = subprocess.Popen(
                argv, env=environ, cwd=directory, stdin=stdin, stdout=stdout, stderr=stderr, start_new_session=True
            )
        except OSError as error:
            os.write(stderr, f"{error}\n".encode())
            return
        finally:
            for descriptor in descriptors:
                os.close(descriptor)
        while process.poll() is None:
            if select.select([connection], [], [], POLL_SECONDS)[0]:  # the caller has ended
                os.killpg(process.pid, signal.SIGKILL)
                process.wait()
        connection.sendall(str(process.returncode).encode())


def _request_command(socket_path: str, argv: list[str]) -> int:
    with socket.socket(socket.AF_UNIX) as connection:
        try:
            connection.connect(socket_path)
        except OSError as error:
            sys.exit(f"the way out of the lab is closed ({error.strerror}); run: sage-lab exec --with-index -- COMMAND")
        socket.send_fds(connection, [b"."], [0, 1, 2])
        connection.sendall(json.dumps([argv, dict(os.environ), str(Path.cwd())]).encode() + b"\n")
        return int(connection.recv(16) or EXIT_CANNOT_RUN)


if __name__ == "__main__":
    sys.exit(_request_command(sys.argv[1], sys.argv[2:]))
